//! Runs the transport's own handshake between two processes, in no time.

use mako_raft::ids::{Level, Levels, ProcessId, Time};
use mako_raft::transport::handshake::{
    Action, Claims, Dial, Environment, Established, Failure, Identity, Input, LinkState, Machine,
    Policy, Purpose, Stage, TlsMode, GREETING_BYTES,
};

use super::World;
use crate::sim::process::Process;

const TIMEOUT_MS: u64 = 2_000;

pub type Outcome = Result<Established, Failure>;

pub fn identity(life: &Process) -> Identity {
    let claims = Claims {
        is_named: life.inquires && life.name.is_some(),
        has_lineage: life.inquires.then(|| life.replica.has_lineage()),
        is_current: true,
    };
    Identity {
        me: life.me,
        run: life.run,
        fingerprint: life.first_table.shard.handshake,
        levels: Levels::OURS,
        required: Level::CURRENT,
        claims,
    }
}

struct Party<'a> {
    world: &'a World,
    life: &'a Process,
    other: &'a Process,
    policy: Policy,
    machine: Machine,
    outcome: Option<Outcome>,
}

impl Environment for Party<'_> {
    fn now(&self) -> Time {
        Time(0)
    }

    fn policy(&self) -> &Policy {
        &self.policy
    }

    fn is_peer(&self, process: ProcessId) -> bool {
        self.life.peer_machine(process).is_some()
    }

    /// Twins on one machine displace each other, which is harsher than the real claim.
    fn link(&self, peer: ProcessId) -> Option<LinkState> {
        let holder = &self.world.lives[self.world.network.peer(self.life.id, peer)?];
        let is_heard =
            holder.is_running() && !self.world.network.is_cut(holder.machine, self.life.machine);
        (is_heard && holder.machine != self.other.machine).then_some(LinkState {
            run: holder.run,
            silent_ms: 0,
            seems_dead: false,
            is_encrypted: false,
            token: None,
        })
    }

    fn check_certificate(&self, _: ProcessId) -> Result<(), String> {
        Ok(())
    }

    fn awaits_answer(&self) -> bool {
        true
    }
}

impl<'a> Party<'a> {
    fn new(world: &'a World, [life, other]: [&'a Process; 2], machine: Machine) -> Self {
        let policy = Policy {
            identity: identity(life),
            name: life.name.map(|it| it.tag()),
            tls: TlsMode::Off,
            is_local_only: false,
            timeout_ms: TIMEOUT_MS,
            claim_ms: 300,
        };
        Self { world, life, other, policy, machine, outcome: None }
    }

    /// Returns what it sends in response.
    fn handle(&mut self, input: Input<'_>) -> Option<[u8; GREETING_BYTES]> {
        let mut machine = std::mem::replace(&mut self.machine, Machine::accepted(0, Time(0)));
        let action = machine.handle(input, self);
        self.machine = machine;
        let (greeting, outcome) = match action {
            Action::Continue | Action::StartTls => return None,
            Action::SendName(tag) => return Some(tag.encode()),
            Action::Send(greeting) => (Some(greeting), None),
            Action::Establish(greeting, established) => (greeting, Some(Ok(established))),
            Action::Refuse(greeting, failure) => (greeting, Some(Err(failure))),
            Action::Close(failure) => (None, Some(Err(failure))),
        };
        self.outcome = outcome;
        greeting.map(|it| it.encode())
    }
}

/// The outcome for the process that dials, and that for the one that listens.
pub fn shake(
    world: &World,
    [dialler, listener]: [&Process; 2],
    peer: ProcessId,
    purpose: Purpose,
) -> [Outcome; 2] {
    let dial = Dial { peer, purpose, prefers_tls: false, connect_ms: TIMEOUT_MS };
    let mut parties = [
        Party::new(world, [dialler, listener], Machine::dialled(dial, Time(0))),
        Party::new(world, [listener, dialler], Machine::accepted(TIMEOUT_MS, Time(0))),
    ];
    let (mut sent, mut turn) = (parties[0].handle(Input::Connected), 1);
    while let Some(bytes) = sent.filter(|_| parties[turn].outcome.is_none()) {
        if parties[turn].machine.stage() == Stage::Detecting {
            parties[turn].handle(Input::FirstByte(bytes[0]));
        }
        sent = parties[turn].handle(Input::Received(&bytes));
        turn = 1 - turn;
    }
    parties.map(|it| it.outcome.unwrap_or(Err(Failure::ClosedBeforeGreeting)))
}
