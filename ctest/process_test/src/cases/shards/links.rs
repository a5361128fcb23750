//! Two shards on six hosts, between two of which a link is broken.

use std::time::{Duration, Instant};

use crate::network::{Connection, Firewall, Network};
use crate::shard::Plan;
use crate::shards::{self, now_us, Shards};

cases! {
    a_broken_link_between_the_leaders_moves_one_of_them,
    a_link_between_followers_that_fails_one_way_is_named,
    connections_between_shards_that_a_firewall_forgets_are_replaced,
    leaders_move_if_only_their_calls_are_dropped,
    leaders_move_if_only_large_calls_are_dropped,
    leaders_move_if_only_large_replies_are_dropped,
    a_reset_and_a_later_crash_leave_no_alarm,
}

/// A shard, and one of its replicas.
type End = (usize, usize);

/// After this time the cluster must serve without interruption.
const RECOVERY: Duration = Duration::from_secs(10);
const OBSERVATION: Duration = Duration::from_secs(3);

struct Cluster {
    shards: Shards,
    network: Network,
    firewall: Firewall,
}

fn a_broken_link_between_the_leaders_moves_one_of_them(plan: Plan) {
    sample(plan, &[[(0, 0), (1, 0)], [(1, 0), (0, 0)]]);
}

fn a_link_between_followers_that_fails_one_way_is_named(plan: Plan) {
    sample(plan, &[[(1, 1), (1, 2)]]);
}

fn connections_between_shards_that_a_firewall_forgets_are_replaced(plan: Plan) {
    let mut cluster = Cluster::start(plan);
    let forgotten = cluster.connections_between_shards();
    let (epoch, began) = (cluster.shards.epoch(), Instant::now());
    cluster.firewall.drop_connections(&forgotten);
    // The first lock on a forgotten channel ends the epoch.
    cluster.shards.await_service(epoch);
    cluster.shards.say(&format!("served again after {:?}", began.elapsed()));
    cluster.shards.audit();
    // Only the kernel's timeout, which takes 5 s, would have left this message.
    assert!(cluster.shards.replicas().all(|it| !it.log().contains("Connection timed out")));
}

fn leaders_move_if_only_their_calls_are_dropped(plan: Plan) {
    let Cluster { mut shards, network, firewall } = Cluster::start(plan);
    let region = shards.await_region();
    firewall.drop_calls(network.place(1, region));
    // Both are lost, and the status names the kind that has failed last.
    await_move(&mut shards, region, &["calls", "replies"]);
}

fn leaders_move_if_only_large_calls_are_dropped(plan: Plan) {
    drop_large_packets(plan.knobs("call_padding=4000"), "calls");
}

fn leaders_move_if_only_large_replies_are_dropped(plan: Plan) {
    drop_large_packets(plan.knobs("reply_padding=4000"), "replies");
}

/// A short call succeeds before each one that fails.
fn drop_large_packets(plan: Plan, what: &str) {
    let Cluster { mut shards, network, firewall } = Cluster::start(plan);
    let region = shards.await_region();
    let [from, to] = [0, 1].map(|shard| network.place(shard, region));
    firewall.drop_large_packets(from, to, shards[0][region].status_port());
    await_move(&mut shards, region, &[what]);
}

fn a_reset_and_a_later_crash_leave_no_alarm(plan: Plan) {
    let mut cluster = Cluster::start(plan);
    let epoch = cluster.shards.epoch();
    cluster.firewall.reset_connections(&cluster.connections_between_shards());
    cluster.shards.await_service(epoch);
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(5) {
        cluster.await_service();
    }
    cluster.survive_stop((1, cluster.shards.await_region()));
    assert_eq!(cluster.shards.reports(0).find_map(|it| it.failing_calls), None);
    cluster.shards.audit();
}

fn await_move(shards: &mut Shards, region: usize, kinds: &[&str]) {
    let failure = format!("to {} of shard 1 have kept failing", shards[1][region].name());
    shards.wait_for("the status and a metric to name the calls", || {
        let output = shards.try_tool("status -f cluster.yml");
        let mut pages = shards.replicas().filter_map(|it| it.page("/metrics"));
        let text = String::from_utf8_lossy(&output.stderr);
        let is_named = kinds.iter().any(|kind| text.contains(&format!("{kind} {failure}")));
        (is_named && pages.any(|it| it.contains("mako_raft_cluster_calls_failing 1"))).then_some(())
    });
    shards.wait_for("the leaders to move", || (shards.await_region() != region).then_some(()));
    shards.say("the cluster serves from another region");
    assert_eq!(shards.settle(), shards.money());
}

/// The times are not checked, because the machine may be busy.
fn sample(plan: Plan, paths: &[[End; 2]]) {
    let mut cluster = Cluster::start(plan);
    cluster.cut(paths);
    cluster.await_report(paths[0]);
    cluster.await_service();
    let end = cluster.await_stoppable(paths[0]);
    cluster.survive_stop(end);
    cluster.firewall.clear();
    cluster.shards.audit();
}

/// Breaks each of the 15 links in turn. `None` if `way` is unknown.
pub fn break_every_link(plan: Plan, way: &str) -> Option<()> {
    let directions = match way {
        "forward" => 0..1,
        "backward" => 1..2,
        "both" => 0..2,
        _ => return None,
    };
    let mut cluster = Cluster::start(plan.unset(&["election_ms"]));
    cluster.network.set_links(50, 0);
    let ends: Vec<End> = (0..6).map(|host| (host / 3, host % 3)).collect();
    for (at, &a) in ends.iter().enumerate() {
        for &b in &ends[at + 1..] {
            cluster.check_link(&ends, &[[a, b], [b, a]][directions.clone()]);
        }
    }
    cluster.shards.audit();
    Some(())
}

impl Cluster {
    fn start(plan: Plan) -> Self {
        let network = Network::with_hosts(6);
        let firewall = Firewall::install(&network);
        let plan = shards::plan(plan).rate(10).unset(&["log_disk_bytes"]);
        Self { shards: Shards::start(&plan, 2), network, firewall }
    }

    fn connections_between_shards(&self) -> Vec<Connection> {
        let of_other_shard = [3, 4, 5].map(|host| Network::address(host, 0).into());
        let all = (0..3).flat_map(|host| self.network.host(host).connections());
        all.filter(|it| of_other_shard.contains(&it.remote.ip())).collect()
    }

    fn name(&self, (shard, i): End) -> &str {
        self.shards[shard][i].name()
    }

    /// Moves the leaders to the first region, and drops the packets on these paths.
    fn cut(&self, paths: &[[End; 2]]) {
        self.shards.await_status();
        self.shards.tool("transfer -f cluster.yml --to localhost", 0);
        self.shards.await_status();
        for path in paths {
            let [from, to] = path.map(|(shard, i)| self.network.place(shard, i));
            let status_ports = path.map(|(shard, i)| self.shards[shard][i].status_port());
            self.firewall.cut_link(from, to, status_ports);
        }
    }

    fn check_link(&mut self, ends: &[End], paths: &[[End; 2]]) {
        self.cut(paths);
        let (began, mut pause) = (Instant::now(), Duration::ZERO);
        while began.elapsed() < RECOVERY + OBSERVATION {
            let gap = self.await_service();
            if gap > Duration::from_secs(1) {
                pause = began.elapsed();
                assert!(pause < RECOVERY, "{paths:?}: no service for {gap:?}, until {pause:?}");
            }
        }
        self.await_report(paths[0]);
        let mut failovers = Vec::new();
        for &end in ends {
            self.await_stoppable(paths[0]);
            if self.can_stop(end) {
                failovers.push((end, self.survive_stop(end).as_millis()));
                self.await_return(end, paths[0]);
            }
        }
        self.shards.say(&format!(
            "{paths:?}: served after {} ms; the allowed stops took these ms: {failovers:?}",
            pause.as_millis()
        ));
        assert!(failovers.iter().all(|&(_, ms)| ms < RECOVERY.as_millis()));
        self.firewall.clear();
    }

    /// Returns how long it takes until each shard has acknowledged another transfer across shards.
    fn await_service(&self) -> Duration {
        let (began, began_us) = (Instant::now(), now_us());
        self.shards.wait_for("both shards to serve", || {
            let mut all = self.shards.iter();
            all.all(|shard| shard.up().any(|it| it.get("last_served_us") > began_us)).then_some(())
        });
        began.elapsed()
    }

    fn await_report(&self, [a, b]: [End; 2]) {
        let sentences = [(a, b), (b, a)].map(|(from, to)| {
            let shard = if from.0 == to.0 { String::new() } else { format!(" of shard {}", to.0) };
            format!("{} has no link to {}{shard}", self.name(from), self.name(to))
        });
        self.shards.wait_for("the status to name the link", || {
            let output = self.shards.try_tool("status -f cluster.yml");
            let text = String::from_utf8_lossy(&output.stderr);
            let is_named = sentences.iter().any(|it| text.contains(it));
            (output.status.code() == Some(3) && is_named).then_some(())
        });
        self.shards.wait_for("a metric to name the link", || {
            let replicas = self.shards.iter().flat_map(|shard| shard.up());
            let mut pages = replicas.filter_map(|it| it.page("/metrics"));
            pages.any(|it| it.contains("mako_raft_link_missing{")).then_some(())
        });
    }

    fn can_stop(&self, end: End) -> bool {
        let arguments = format!("status -f shard.yml --can-stop {}", self.name(end));
        self.shards[end.0].try_tool(0, &arguments).status.success()
    }

    fn await_stoppable(&self, link: [End; 2]) -> End {
        self.shards.wait_for("the guard to allow stopping an end of the link", || {
            link.into_iter().find(|&end| self.can_stop(end))
        })
    }

    /// Until a restarted replica counts again, the guard refuses every other stop in its shard. That
    /// lasts for as long as the broken link separates it from its leader.
    fn await_return(&self, end: End, link: [End; 2]) {
        let others = [1, 2].map(|step| (end.0, (end.1 + step) % 3));
        self.shards.wait_for("the restarted replica to count", || {
            let leader = (end.0, self.shards[end.0].leader());
            let is_cut_off = link == [end, leader] || link == [leader, end];
            (is_cut_off || others.iter().any(|&it| self.can_stop(it))).then_some(())
        });
    }

    /// Kills a replica, and starts it again once the cluster serves without it.
    fn survive_stop(&mut self, (shard, i): End) -> Duration {
        self.shards[shard][i].kill();
        let failover = self.await_service();
        self.shards[shard].start(i);
        failover
    }
}
