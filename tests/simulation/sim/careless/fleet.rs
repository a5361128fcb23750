//! All machines of a run, and the loop that drives their processes.

use std::sync::Arc;

use mako_raft::ids::{RunId, Time};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::output::{Event, Leadership, Outputs};
use mako_raft::types::lineage::introduction::BootstrapMode;
use mako_raft::types::members::{MemberRecord, MemberTable, Verdict};

use super::history::{History, Origin};
use super::inquiries::Inquiries;
use super::invariants::{self, Scene};
use super::machine::{Machine, MachineId, Settings, Storage};
use super::network::Network;
use super::process::Process;
use super::situations::Situation;
use super::templates::{self, Match, ShardName};
use crate::sim::describe::describe;
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::random::Random;
use crate::sim::run::Figures;
use crate::sim::trace::{Detail, Trace};

pub const TICK_MS: u64 = 10;
const OBSERVE_MS: u64 = 100;
/// A correct wall clock at the beginning of a run.
const UNIX_MS: u64 = 1_800_000_000_000;

pub struct Fleet {
    pub machines: Vec<Machine>,
    pub settings: Settings,
    pub history: History,
    pub random: Random,
    /// The name in the files that the operator hands out from now on.
    pub shard_name: Option<ShardName>,
    network: Network,
    inquiries: Inquiries,
    earlier_release_permille: u64,
    clock_error_ms: u64,
    now: u64,
    trace: Trace,
    figures: Figures,
}

fn original_table(voters: u16, learners: u16) -> MemberTable {
    let name = |id| if id < voters { format!("p{id}") } else { format!("learner{id}") };
    let machine = |id| Machine { name: name(id), ..Machine::default() };
    let machines: Vec<Machine> = (0..voters + learners).map(machine).collect();
    Arc::unwrap_or_clone(templates::render(&Vec::from_iter(0..machines.len()), &machines))
}

fn describe_table(table: &MemberTable) -> String {
    let member = |it: &MemberRecord| {
        let leaving = if it.is_leaving { " (leaving)" } else { "" };
        format!(" {}={}@{}{leaving}", it.id.0, it.name, it.address.host)
    };
    format!(
        "table {} of {:x}/{:08x}:{}",
        table.version,
        table.shard.fingerprint,
        table.owner().unwrap_or(0),
        table.members.iter().map(member).collect::<String>()
    )
}

impl Fleet {
    pub fn new(seed: u64, detail: Detail) -> Self {
        let mut random = Random::new(seed);
        let voters = random.pick(&[1, 1, 3, 3, 3, 3, 5]);
        let table = Arc::new(original_table(voters, random.chance(250).into()));
        let one_way_ms = random.pick(&[0, 0, 10, 30, 50]);
        let is_manual = random.chance(300);
        let settings = Settings {
            bootstrap: if is_manual { BootstrapMode::Manual } else { BootstrapMode::Auto },
            is_durable: random.chance(700),
            has_preferred_leader: random.chance(500),
        };
        let network = Network::new(one_way_ms, random.fork(1));
        let shard_name = random.chance(400).then_some(ShardName::Production);
        let has_one_release = is_manual || shard_name.is_some();
        let mut fleet = Self {
            shard_name,
            // Earlier releases know neither `raft.bootstrap` nor names.
            earlier_release_permille: if has_one_release { 0 } else { random.pick(&[0, 0, 400]) },
            clock_error_ms: random.pick(&[0, 0, 20_000, 100_000_000]),
            trace: Trace::new(detail),
            ..Self::without_machines(table, settings, network, one_way_ms, random)
        };
        fleet.note(|| format!("{settings:?}, {shard_name:?}, round trip {} ms", 2 * one_way_ms));
        fleet.add_original_machines();
        fleet
    }

    /// Voters of the current release with disks and correct clocks, for a test that is the operator.
    pub fn scripted(voters: u16) -> Self {
        let (table, one_way_ms) = (Arc::new(original_table(voters, 0)), 30);
        let settings = Settings {
            bootstrap: BootstrapMode::Auto,
            is_durable: true,
            has_preferred_leader: true,
        };
        let mut random = Random::new(1);
        let network = Network::new(one_way_ms, random.fork(1));
        let mut fleet = Self::without_machines(table, settings, network, one_way_ms, random);
        fleet.add_original_machines();
        fleet
    }

    fn without_machines(
        table: Arc<MemberTable>,
        settings: Settings,
        network: Network,
        one_way_ms: u64,
        random: Random,
    ) -> Self {
        Self {
            machines: Vec::new(),
            settings,
            history: History::new(table),
            network,
            inquiries: Inquiries::new(one_way_ms),
            earlier_release_permille: 0,
            clock_error_ms: 0,
            random,
            shard_name: None,
            now: 1_000,
            trace: Trace::new(Detail::Nothing),
            figures: Figures::default(),
        }
    }

    fn add_original_machines(&mut self) {
        let table = self.history.tables()[0].clone();
        for member in &table.members {
            let machine = self.add_machine(&member.name);
            self.machines[machine].file = Some(table.clone());
        }
    }

    pub fn now(&self) -> u64 {
        self.now
    }

    pub fn transcript(&self) -> &str {
        self.trace.text()
    }

    pub fn figures(&self) -> Figures {
        Figures { simulated_ms: self.now, situations: self.history.situations, ..self.figures }
    }

    pub fn note(&mut self, line: impl FnOnce() -> String) {
        self.trace.world(self.now * 1_000, line);
    }

    pub fn describe_processes(&mut self) {
        for (machine, process) in self.machines.iter().map(|it| &it.process).enumerate() {
            if let Some(Process { table, status, .. }) = process {
                let line = || format!("m{machine} ends with {}, {status:?}", describe_table(table));
                self.trace.world(self.now * 1_000, line);
            }
        }
    }

    pub fn scene(&self) -> Scene<'_> {
        Scene { machines: &self.machines, history: &self.history, now: self.now }
    }

    pub fn add_machine(&mut self, name: &str) -> MachineId {
        self.machines.push(Machine {
            name: name.to_owned(),
            shard_name: self.shard_name,
            has_earlier_release: self.random.chance(self.earlier_release_permille)
                && self.shard_name.is_none(),
            drops_packets: self.random.chance(500),
            ..Machine::default()
        });
        self.set_clock(self.machines.len() - 1);
        self.machines.len() - 1
    }

    pub fn set_clock(&mut self, machine: MachineId) {
        let offset = UNIX_MS - self.clock_error_ms + self.random.within(0, 2 * self.clock_error_ms);
        self.machines[machine].clock_offset_ms = offset;
    }

    pub fn set_zone(&mut self, machine: MachineId, zone: u64) {
        if std::mem::replace(&mut self.machines[machine].zone, zone) != zone {
            self.machines[machine].zone_since = self.now;
            self.note(|| format!("m{machine} is in network zone {zone}"));
        }
    }

    pub fn set_frozen(&mut self, machine: MachineId, is_frozen: bool) {
        let Some(process) = &mut self.machines[machine].process else { return };
        if std::mem::replace(&mut process.is_frozen, is_frozen) != is_frozen {
            self.note(|| format!("m{machine} {}", if is_frozen { "freezes" } else { "resumes" }));
        }
    }

    /// Does nothing if a process is running there.
    pub fn start(&mut self, id: MachineId) -> Checked {
        let machine = &mut self.machines[id];
        if machine.process.is_some() {
            return Ok(());
        }
        if let Err(reason) = machine.start(self.settings, RunId(self.random.next()), self.now) {
            self.note(|| format!("m{id} does not start: {reason}"));
            return Ok(());
        }
        let is_empty = machine.storage.disk.lineage().is_none();
        let process = self.scene().process(id);
        let (table, level, name) =
            (process.table.clone(), process.levels.max.0, process.shard_name);
        self.note(|| {
            format!("m{id} starts at level {level} as {name:?} with {}", describe_table(&table))
        });
        self.figures.lives += 1;
        let voter = self.scene().reachable_voters(id).next().map(|it| self.scene().process(it));
        let situation =
            voter.and_then(|voter| match templates::compare(self.scene().process(id), voter) {
                Match::SameFiles if name.is_some() && voter.shard_name.is_none() => {
                    Some(Situation::NameGained)
                }
                _ if !is_empty => None,
                Match::SameFiles => Some(Situation::EmptyBesideVoter),
                Match::SameName | Match::OtherFiles => Some(Situation::EmptyBesideOtherFiles),
                Match::OtherName => Some(Situation::EmptyBesideOtherName),
            });
        if let Some(situation) = situation {
            self.history.situations.count(situation);
        }
        if self.history.lineages().any(|lineage| lineage.replaced.contains_key(&id)) {
            self.history.situations.count(Situation::ReplacedMachineStarted);
        }
        self.turn(id)
    }

    pub fn stop(&mut self, machine: MachineId) {
        if self.machines[machine].process.take().is_some() {
            let drops = self.random.chance(500);
            self.machines[machine].drops_packets = drops;
            self.network.forget(machine, &mut self.machines, self.now);
            self.figures.faults += 1;
            let port = if drops { "drops packets" } else { "refuses" };
            self.note(|| format!("m{machine} stops, and its port {port}"));
        }
    }

    /// Stops the machine, and takes its storage away.
    pub fn wipe(&mut self, machine: MachineId) -> Storage {
        self.stop(machine);
        self.note(|| format!("m{machine} is wiped"));
        std::mem::take(&mut self.machines[machine].storage)
    }

    /// Removes a process of the other shard name from the machine, if it has one.
    pub fn end_twin(&mut self, machine: MachineId) {
        if self.machines[machine].shard_name == Some(ShardName::Staging) {
            self.wipe(machine);
            self.machines[machine].shard_name = self.shard_name;
        }
    }

    /// `mako-raft force-new-cluster`. Returns whether the replica has agreed.
    pub fn force_new_cluster(&mut self, machine: MachineId) -> Result<bool, Violation> {
        let Some(process) = self.machines[machine].awake_mut() else { return Ok(false) };
        if let Err(reason) = process.replica.restore_alone() {
            self.note(|| format!("m{machine} refuses to force a new cluster: {reason}"));
            return Ok(false);
        }
        self.history.forced(process);
        self.turn(machine).map(|()| true)
    }

    /// `mako-raft init`. Returns whether the command has ended.
    pub fn initialize(&mut self, machine: MachineId) -> bool {
        let process = self.machines[machine].awake_mut().filter(|it| !it.is_earlier_release());
        let Some(verdict) = process.map(|it| it.replica.initialize()) else { return false };
        self.note(|| format!("m{machine} answers init with {verdict:?}"));
        let is_pending = matches!(verdict, Verdict::Pending(_));
        if is_pending {
            self.history.last_init = Some(self.now);
        }
        !is_pending
    }

    /// Returns whether the replica has agreed.
    pub fn lift_halt(&mut self, machine: MachineId) -> bool {
        let Some(process) = self.machines[machine].awake_mut() else { return false };
        process.replica.lift_halt().map(|()| self.history.resumed(process)).is_ok()
    }

    pub fn run_ms(&mut self, ms: u64) -> Checked {
        (0..ms / TICK_MS).try_for_each(|_| self.tick())
    }

    fn tick(&mut self) -> Checked {
        self.now += TICK_MS;
        for machine in self.inquiries.tick(&mut self.machines, self.now) {
            // An introduction may change the process's id, which the next link must already have.
            self.turn(machine)?;
        }
        if self.now.is_multiple_of(2 * TICK_MS) {
            self.network.maintain(&mut self.machines, self.now);
        }
        for machine in 0..self.machines.len() {
            let Some(process) = self.machines[machine].awake_mut() else { continue };
            process.replica.tick(Time(self.now * 1_000));
            self.figures.ticks += 1;
            if process.accepts_logs() && self.random.chance(20) {
                self.figures.accepted += 1;
                process.submit(self.figures.accepted.to_string().as_bytes());
            }
            self.turn(machine)?;
        }
        // Without latency, an exchange sometimes completes within a tick and sometimes spans two.
        for _ in 0..self.random.within(1, 6) {
            let receivers = self.network.deliver(&mut self.machines, self.now);
            if receivers.is_empty() {
                break;
            }
            receivers.into_iter().try_for_each(|machine| self.turn(machine))?;
        }
        if self.now.is_multiple_of(OBSERVE_MS) {
            self.observe()?;
        }
        Ok(())
    }

    fn observe(&mut self) -> Checked {
        for (id, machine) in self.machines.iter_mut().enumerate() {
            if let Some(process) = &mut machine.process {
                process.observe(self.now);
                self.history.observe(id, process, self.now);
            }
        }
        invariants::check_halts(self.scene())
    }

    fn process_mut(&mut self, machine: MachineId) -> &mut Process {
        self.machines[machine].process.as_mut().expect("the machine is running")
    }

    fn turn(&mut self, machine: MachineId) -> Checked {
        let mut out = Outputs::default();
        self.process_mut(machine).replica.advance(&mut out);
        self.figures.turns += 1;
        let has_written = !out.writes.is_empty();
        for write in out.writes {
            let id = write.id;
            self.machines[machine].storage.disk.write(write);
            self.process_mut(machine).replica.persisted(id);
        }
        for (to, mut message) in out.messages {
            if let PeerMessage::Standing(standing) = &mut message {
                standing.details.take_if(|_| self.scene().process(machine).is_earlier_release());
            }
            self.process_mut(machine).has_backed_bootstrap |= matches!(
                message,
                PeerMessage::Prepare(_) | PeerMessage::Promise(..) | PeerMessage::Accepted(_)
            );
            self.process_mut(machine).has_proposed_lineage |=
                matches!(message, PeerMessage::Accept(..));
            let from = self.process_mut(machine).id.0;
            let line = || format!("m{machine} to p{}: {}", to.0, describe(&message));
            self.trace.minor(self.now * 1_000, from, line);
            self.network.send((machine, to), message, self.now);
        }
        for event in out.events {
            self.handle(machine, &event)?;
        }
        for peer in out.inquiries {
            self.inquiries.begin(machine, peer, &self.machines, self.now);
        }
        for item in out.deliveries {
            let process = self.process_mut(machine);
            let (lineage, first) = (process.lineage.expect("a member"), process.received);
            for (log, position) in process.deliver(item).into_iter().zip(first..) {
                invariants::check_log(self.scene(), machine, position, &log)?;
                self.figures.delivered += u64::from(self.history.delivered(lineage, position, log));
            }
        }
        if has_written {
            self.turn(machine)?;
        }
        Ok(())
    }

    fn handle(&mut self, machine: MachineId, event: &Event) -> Checked {
        let now = self.now;
        self.note(|| match event {
            Event::Members(table) => format!("m{machine} uses {}", describe_table(table)),
            Event::SaveMembers(table) => format!("m{machine} saves table {}", table.version),
            Event::Renumbered(_, id) => format!("m{machine} takes the id {}", id.0),
            Event::Notice(_, text) => format!("m{machine} logs: {text}"),
            _ => format!("m{machine} {event:x?}"),
        });
        let process = self.machines[machine].process.as_ref().expect("the machine is running");
        match event {
            Event::Joined { lineage, member } => {
                if !self.history.knows(*lineage) {
                    let origin = if process.claims_command() {
                        Origin::Initialized
                    } else {
                        Origin::Automatic
                    };
                    invariants::check_bootstrap(
                        self.scene(),
                        machine,
                        origin,
                        self.settings.bootstrap,
                    )?;
                    self.history.bootstrapped(*lineage, process, origin, now);
                }
                invariants::check_seat(self.scene(), machine, *lineage, *member)?;
                self.history.joined(*lineage, machine, process);
            }
            Event::Members(table) => {
                invariants::check_table(self.scene(), machine, table)?;
                self.history.adopted(process, table);
                self.process_mut(machine).table_changed_at = Some(now);
            }
            Event::Renumbered(table, id) => {
                invariants::check_renumbering(self.scene(), machine, table, *id)?;
                self.history.situations.count(Situation::Renumbering);
                self.network.forget(machine, &mut self.machines, now);
                self.inquiries.cancel(machine);
            }
            Event::SaveMembers(table) => self.machines[machine].save_table(table),
            Event::SaveLineage(record) => self.machines[machine].storage.record = Some(*record),
            Event::Disconnect(peer) => {
                self.network.close((machine, *peer), &mut self.machines, now)
            }
            Event::Leadership(Leadership::Gained { .. }) => {
                invariants::check_leader(self.scene(), machine)?;
                let has_rival = self
                    .scene()
                    .processes()
                    .any(|(_, it)| it.accepts_logs() && it.lineage != process.lineage);
                self.history.elected(process, has_rival, now);
                self.figures.leaderships += 1;
            }
            Event::Fatal(reason) => {
                return Violation::new("no replica fails", format!("m{machine}: {reason}"));
            }
            _ => {}
        }
        self.process_mut(machine).handle(event, now);
        for peer in self.network.peers(machine) {
            if self.process_mut(machine).peer_machine(peer).is_none() {
                self.network.close((machine, peer), &mut self.machines, now);
            }
        }
        Ok(())
    }
}
