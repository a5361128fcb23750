//! A cluster whose leader is kept under load, and whose processes, links and disks can fail.

use std::net::TcpStream;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use mako_raft::shard::report::{Report, Role, WaitsFor};

use super::audit::{now_us, total, Audit, Findings};
use super::links::Links;
use crate::harness::sandbox::{Sandbox, SmallDisk};
use crate::harness::{programs, status_port, wait};
use crate::network::Firewall;
use crate::node::history::Violation;
use crate::node::{Cluster, Shape};

/// A log per partition and millisecond, and now and then one that is split into three fragments.
const LOAD: &str = "300 1000 1200000 1500";
/// Enough for the Raft log of a whole history. It is never compacted, and each full disk adds some
/// segments to it, so their number is limited.
const SMALL_DISK_BYTES: u64 = 800 << 20;
const SMALL_DISK_FILLS: usize = 2;
const NAMES_LIBRARY: &str = "own_names.so";

const TIMEOUT: Duration = Duration::from_secs(20);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// A leader notices the loss of its majority within two election timeouts of 300 ms. The rest is
/// for a busy machine.
const STEP_DOWN_TIMEOUT: Duration = Duration::from_millis(1_500);
const FAST_POLL: Duration = Duration::from_millis(5);
const SLOW_POLL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub struct Setup {
    pub voters: usize,
    pub is_durable: bool,
    /// Whether leadership returns to process 0.
    pub has_preferred_leader: bool,
    /// Without it, the links go through a proxy.
    pub firewall: Option<Firewall>,
    /// The process whose disk can fill up.
    pub small_disk: Option<(usize, Sandbox)>,
    pub planted_bug: Option<&'static str>,
}

impl fmt::Display for Setup {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let storage = if self.is_durable { "durable" } else { "in memory" };
        let links = if self.firewall.is_some() { "firewall" } else { "proxy" };
        let leader = if self.has_preferred_leader { "" } else { ", no preferred leader" };
        let disk = if self.small_disk.is_some() { ", small disk" } else { "" };
        write!(f, "{storage}, {} voters, {links}{leader}{disk}", self.voters)
    }
}

pub struct LoadedShard {
    setup: Setup,
    /// It is unmounted before the cluster removes its directory.
    small_disk: Option<(usize, SmallDisk)>,
    fills: usize,
    /// The only process that may stop itself.
    out_of_space: Option<usize>,
    cluster: Cluster,
    links: Links,
    is_submitting: Vec<bool>,
    audit: Audit,
}

impl LoadedShard {
    /// Starts no process yet.
    pub fn new(setup: Setup) -> Self {
        // The host only records its callbacks, so it may lead again after it has lost logs.
        let mut settings = "on_step_down: saves_as_leader\n".to_owned();
        if !setup.has_preferred_leader {
            settings += "preferred_leader: none";
        }
        let cluster = Cluster::new(Shape {
            voters: setup.voters,
            settings,
            data: setup.is_durable.then(|| "data".into()),
            has_host_names: true,
            ..Shape::default()
        });
        // LD_PRELOAD takes no path with a space or a colon, which a checkout's path may contain.
        let link = cluster.directory().join(NAMES_LIBRARY);
        std::os::unix::fs::symlink(programs::path("own_names"), link).unwrap();
        if setup.is_durable {
            for i in cluster.everyone() {
                fs::create_dir_all(cluster.data_dir(i)).unwrap();
            }
        }
        Self {
            small_disk: setup
                .small_disk
                .map(|(i, it)| (i, it.small_disk(&cluster.data_dir(i), SMALL_DISK_BYTES))),
            fills: 0,
            out_of_space: None,
            links: setup.firewall.clone().map_or_else(|| Links::proxied(&cluster), Links::Filtered),
            is_submitting: vec![false; setup.voters],
            audit: Audit::default(),
            cluster,
            setup,
        }
    }

    pub fn setup(&self) -> &Setup {
        &self.setup
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub fn links(&self) -> &Links {
        &self.links
    }

    pub fn name(&self, i: usize) -> &str {
        self.cluster[i].name()
    }

    pub fn is_running(&self, i: usize) -> bool {
        self.cluster[i].is_running()
    }

    pub fn is_frozen(&self, i: usize) -> bool {
        self.is_running(i) && !self.cluster[i].is_up()
    }

    /// The processes that run and are not frozen.
    pub fn responsive(&self) -> Vec<usize> {
        (0..self.setup.voters).filter(|&i| self.cluster[i].is_up()).collect()
    }

    pub fn others(&self, i: usize) -> Vec<usize> {
        self.responsive().into_iter().filter(|&other| other != i).collect()
    }

    pub fn start_all(&mut self) {
        for i in self.cluster.everyone() {
            self.start(i);
        }
    }

    pub fn start(&mut self, i: usize) {
        let names = self.links.names(&self.cluster, i);
        let library = self.cluster.directory().join(NAMES_LIBRARY).display().to_string();
        let mut variables = vec![("MAKO_RAFT_TEST_NAMES", &*names), ("LD_PRELOAD", &*library)];
        variables.extend(self.setup.planted_bug.map(|bug| ("MAKO_RAFT_PLANTED", bug)));
        let variables = variables.into_iter().map(|(key, value)| (key.into(), value.into()));
        self.cluster[i].set_environment(variables.collect());
        self.cluster.launch(i);
    }

    pub fn kill(&mut self, i: usize) {
        self.allow_losses(i);
        self.cluster[i].kill();
        self.is_submitting[i] = false;
        self.audit.note_end((i, self.cluster.incarnation(i)));
    }

    /// Kills it and empties its data directory, which may be a mount point.
    pub fn wipe(&mut self, i: usize) {
        self.kill(i);
        if self.setup.is_durable {
            for entry in fs::read_dir(self.cluster.data_dir(i)).unwrap() {
                let path = entry.unwrap().path();
                let remove = if path.is_dir() { fs::remove_dir_all } else { fs::remove_file };
                remove(path).unwrap();
            }
        }
    }

    pub fn set_frozen(&mut self, i: usize, is_frozen: bool) {
        self.cluster[i].set_frozen(is_frozen);
    }

    /// Shuts the library down under load, which must lose no log, and sets it up again.
    pub fn restart_gracefully(&mut self, i: usize, in_same_process: bool) {
        self.cluster.shut_down_within(&[i], TIMEOUT);
        self.stop_load_of(i);
        self.audit.note_end((i, self.cluster.incarnation(i)));
        if in_same_process {
            self.cluster.begin_incarnation(i, 0);
        } else {
            self.cluster[i].kill();
            self.start(i);
        }
    }

    pub fn shut_down(&self) {
        self.cluster.shut_down_within(&self.cluster.everyone(), TIMEOUT);
    }

    pub fn can_fill_disk(&self) -> bool {
        self.small_disk.is_some() && self.fills < SMALL_DISK_FILLS
    }

    /// Returns the process that owns the disk.
    pub fn fill_disk(&mut self) -> usize {
        let i = self.small_disk.as_ref().expect("a small disk").0;
        self.allow_losses(i);
        self.small_disk.as_ref().expect("a small disk").1.fill();
        self.fills += 1;
        self.out_of_space = Some(i);
        i
    }

    pub fn free_disk(&mut self) {
        self.small_disk.as_ref().expect("a small disk").1.free();
        self.out_of_space = None;
    }

    /// Until [`Self::end_fault`], this incarnation may lose the logs that it accepts.
    pub fn allow_losses(&mut self, i: usize) {
        self.audit.allow_losses(Some((i, self.cluster.incarnation(i))), now_us());
    }

    pub fn allow_losses_everywhere(&mut self) {
        self.audit.allow_losses(None, now_us());
    }

    pub fn end_fault(&mut self) {
        self.links.heal();
        self.audit.forbid_losses(now_us());
    }

    /// Starts the load on every process that has been told that it leads.
    fn feed(&mut self) {
        let command = format!("load {} {LOAD}", self.cluster.shape().partitions);
        for i in self.responsive() {
            let node = &mut self.cluster[i];
            if let Some(status) = node.try_reap() {
                panic!("{} has ended unexpectedly with {status}", node.name());
            }
            if !self.is_submitting[i] && node.ask("elections").ends_with("1]") {
                node.run(&command);
                self.is_submitting[i] = true;
            }
        }
    }

    pub fn load_for(&mut self, duration: Duration) {
        let began = Instant::now();
        self.feed();
        while let Some(left) = duration.checked_sub(began.elapsed()) {
            std::thread::sleep(left.min(SLOW_POLL));
            self.feed();
        }
    }

    pub fn stop_load(&mut self) {
        for i in self.responsive() {
            self.stop_load_of(i);
        }
    }

    fn stop_load_of(&mut self, i: usize) {
        if std::mem::take(&mut self.is_submitting[i]) {
            self.cluster[i].run_within("stop_load", Duration::from_secs(60));
        }
    }

    /// Submits 6 MB, and waits until all of it is delivered or lost, or `victim` has stopped itself.
    pub fn write_large_batch(&mut self, victim: usize) {
        let leader = self.await_leader();
        self.stop_load();
        self.cluster.submit_all(leader, 2, 1_000_000);
        wait::until("the leader's outstanding logs", TIMEOUT, || {
            self.stop_reason(victim).is_some()
                || total(&self.report(leader), |it| it.outstanding) == 0
        });
    }

    /// Empty if the process does not answer.
    pub fn report(&self, i: usize) -> Report {
        let address = (self.cluster.address(i), self.cluster.port(i) + status_port::OFFSET);
        let stream = TcpStream::connect_timeout(&address.into(), STATUS_TIMEOUT);
        status_port::report(stream, STATUS_TIMEOUT).unwrap_or_default()
    }

    /// Fails if the replica has stopped itself without a cause.
    fn checked_report(&self, i: usize) -> Report {
        let report = self.report(i);
        if let Some(reason) = stop_reason(&report) {
            assert!(self.out_of_space == Some(i), "{} stopped itself: {reason}", self.name(i));
        }
        report
    }

    pub fn stop_reason(&self, i: usize) -> Option<String> {
        stop_reason(&self.report(i)).map(String::from)
    }

    pub fn lineage(&self, i: usize) -> String {
        wait::for_value("a lineage", TIMEOUT, || Some(self.report(i).replica?.lineage?.id))
    }

    pub fn await_leader(&mut self) -> usize {
        self.await_leader_among(&self.responsive())
    }

    /// The leader of the highest term, once it is under load.
    pub fn await_leader_among(&mut self, candidates: &[usize]) -> usize {
        wait::every(FAST_POLL, "a leader", TIMEOUT, || {
            self.feed();
            let (mut newest, mut roles) = (None, Vec::new());
            for &i in candidates {
                let report = self.checked_report(i);
                roles.push((self.name(i), report.role()));
                if report.role() == Some(Role::Leader) && self.is_submitting[i] {
                    newest = newest.max(report.replica.map(|it| (it.term, i)));
                }
            }
            newest.map(|(_, i)| i).ok_or_else(|| format!("the roles are {roles:?}"))
        })
    }

    pub fn await_step_down(&self, i: usize) {
        wait::every(
            FAST_POLL,
            "a leader without a majority to step down",
            STEP_DOWN_TIMEOUT,
            || self.report(i).role().filter(|&it| it != Role::Leader).ok_or(self.name(i)),
        );
    }

    pub fn await_waiting(&self, i: usize, wanted: WaitsFor) {
        wait::until(&format!("{} to wait for {wanted:?}", self.name(i)), TIMEOUT, || {
            self.report(i).replica.is_some_and(|it| it.waits_for.known() == Some(wanted))
        });
    }

    /// Waits until the follower's Raft log is as long as the leader's.
    pub fn await_replication(&self, leader: usize, follower: usize, timeout: Duration) {
        wait::every(FAST_POLL, "a follower to catch up", timeout, || {
            match [follower, leader].map(|i| self.report(i).replica.map(|it| it.last_index)) {
                [Some(one), Some(other)] if one == other => Ok(()),
                indexes => Err(format!("the last indexes are {indexes:?}")),
            }
        });
    }

    pub fn transfers_begun(&self, i: usize) -> usize {
        self.cluster[i].log().matches("transferring leadership to ").count()
    }

    /// Returns within a millisecond of the log message, so that a fault can hit the transfer.
    pub fn await_transfers_begun(&self, i: usize, count: usize) {
        wait::every(Duration::from_millis(1), "a leadership transfer", TIMEOUT / 2, || {
            (self.transfers_begun(i) >= count).then_some(()).ok_or(self.name(i))
        });
    }

    pub fn transfers_aborted(&self, i: usize) -> usize {
        self.cluster[i].log().matches("timed out; this process remains the leader").count()
    }

    /// Waits until the leader has aborted more than `aborted` transfers, or has stepped down.
    pub fn await_transfer_end(&self, i: usize, aborted: usize) {
        wait::every(FAST_POLL, "the end of a leadership transfer", TIMEOUT, || {
            let has_ended =
                self.transfers_aborted(i) > aborted || self.report(i).role() != Some(Role::Leader);
            has_ended.then_some(()).ok_or(self.name(i))
        });
    }

    /// Waits under load until every process is a voter, and all follow the same leader.
    pub fn await_voters(&mut self, timeout: Duration) {
        wait::every(SLOW_POLL, "all processes to be voters", timeout, || {
            self.feed();
            self.agreed_reports()
        });
    }

    /// Waits until all have committed and delivered the same Raft log. The load must have stopped.
    pub fn await_convergence(&self, timeout: Duration) {
        wait::every(SLOW_POLL, "the replicas to converge", timeout, || {
            // Twice in a row, so that no entry or membership change was in flight.
            self.check_convergence()?;
            std::thread::sleep(SLOW_POLL);
            self.check_convergence()
        });
        self.cluster.await_equal(&self.cluster.everyone());
    }

    fn check_convergence(&self) -> Result<(), String> {
        let progress = |report: &Report| {
            let replica = report.replica.as_ref().unwrap();
            (replica.commit_index, replica.last_index, total(report, |it| it.outstanding))
        };
        let all: Vec<_> = self.agreed_reports()?.iter().map(progress).collect();
        let (_, last, _) = all[0];
        if all.iter().any(|&it| it != (last, last, 0)) {
            return Err(format!("commit index, last index and outstanding logs are {all:?}"));
        }
        Ok(())
    }

    /// The reports of all processes, if they agree on the members, the leader and the term.
    fn agreed_reports(&self) -> Result<Vec<Report>, String> {
        let reports: Vec<_> = (0..self.setup.voters).map(|i| self.checked_report(i)).collect();
        let names: Vec<_> = (0..self.setup.voters).map(|i| self.cluster.process_name(i)).collect();
        let mut first = None;
        for (name, report) in names.iter().zip(&reports) {
            let seen = report.replica.as_ref().ok_or_else(|| format!("{name} does not answer"))?;
            let all_vote =
                seen.voters.len() == names.len() && names.iter().all(|it| seen.voters.contains(it));
            let view = (&seen.leader, seen.term);
            if !all_vote || !seen.learners.is_empty() || view != *first.get_or_insert(view) {
                return Err(format!("{name} reports {seen:?}"));
            }
        }
        match reports.iter().filter(|it| it.role() == Some(Role::Leader)).count() {
            1 => Ok(reports),
            leaders => Err(format!("{leaders} processes lead")),
        }
    }

    /// Call it after [`Self::await_convergence`].
    pub fn check(&mut self) -> Findings {
        let complete = |i| Some(self.report(i)).filter(|it| it.replica.is_some());
        let report = |i| wait::for_value("a complete status", TIMEOUT, || complete(i));
        let reports: Vec<_> = (0..self.setup.voters).map(report).collect();
        self.audit.check(&self.cluster, &reports)
    }

    pub fn find_violation(&self) -> Option<Violation> {
        self.audit.find_violation(&self.cluster)
    }
}

fn stop_reason(report: &Report) -> Option<&str> {
    report.reason.as_ref()?.strip_prefix("stopped itself: ")
}
