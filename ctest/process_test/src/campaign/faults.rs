//! The faults of a campaign. Each starts on a healthy shard, and leaves all processes running.

use std::time::{Duration, Instant};

use mako_raft::shard::report::WaitsFor;

use super::round::Round;
use super::shard::LoadedShard;
use crate::harness::wait;
use crate::network::Verdict;

/// More than two segments of the Raft log, one of which may be allocated in advance.
const FULL_DISK_BATCHES: usize = 40;
/// The preferred leader, in a shard that has one.
const PREFERRED: usize = 0;

enum Needs {
    Nothing,
    FiveVoters,
    Disk,
    SmallDisk,
    PreferredLeader,
    Firewall,
    Proxy,
    ProxyAndPreferredLeader,
}

/// The name that `--only` matches, the weight, the precondition and the steps.
type Fault = (&'static str, usize, Needs, fn(&mut Round));

const FAULTS: &[Fault] = &[
    ("kill -9 of the leader", 6, Needs::Nothing, kill_leader),
    ("kill -9 of a follower", 3, Needs::Nothing, kill_follower),
    ("kill -9, again while it returns", 3, Needs::Nothing, kill_twice),
    ("kill -9 of two of five", 5, Needs::FiveVoters, kill_two),
    ("kill -9 of a majority", 3, Needs::Disk, kill_majority),
    ("kill -9 of all", 3, Needs::Disk, kill_all),
    ("SIGSTOP of the leader", 4, Needs::Nothing, freeze_leader),
    ("SIGSTOP of the leader, short", 2, Needs::Nothing, freeze_leader_briefly),
    ("SIGSTOP of a follower", 2, Needs::Nothing, freeze_follower),
    ("SIGSTOP of all followers", 2, Needs::Nothing, freeze_followers),
    ("SIGSTOP of a hand-over's target", 2, Needs::PreferredLeader, freeze_transfer_target),
    ("late campaign after a transfer", 2, Needs::ProxyAndPreferredLeader, campaign_late),
    ("goodbye of the leader", 2, Needs::Nothing, shut_down_leader),
    ("goodbye of a follower", 1, Needs::Nothing, shut_down_follower),
    ("leader cut off", 3, Needs::Nothing, cut_off_leader),
    ("follower cut off", 2, Needs::Nothing, cut_off_follower),
    ("leader hears nothing", 2, Needs::Nothing, leader_hears_nothing),
    ("leader is not heard", 2, Needs::Nothing, leader_is_not_heard),
    ("follower half cut off", 2, Needs::Nothing, cut_one_direction),
    ("kill -9 of the leader, one cut off", 2, Needs::Nothing, kill_leader_with_follower_cut_off),
    ("packet loss everywhere", 4, Needs::Firewall, lose_everywhere),
    ("packet loss around the leader", 3, Needs::Firewall, lose_around_leader),
    ("resets by rule, everywhere", 2, Needs::Firewall, reject_everywhere),
    ("resets by rule, around the leader", 2, Needs::Firewall, reject_around_leader),
    ("kill -9 of the leader, packet loss", 2, Needs::Firewall, kill_leader_under_loss),
    ("delay everywhere", 3, Needs::Proxy, delay_everywhere),
    ("delay around the leader", 3, Needs::Proxy, delay_leader),
    ("resets by the proxy", 2, Needs::Proxy, reset_everywhere),
    ("resets by the proxy, in a row", 2, Needs::Proxy, reset_repeatedly),
    ("kill -9 of the leader, delay", 2, Needs::Proxy, kill_leader_under_delay),
    ("many at once", 10, Needs::Nothing, storm),
    ("full disk", 5, Needs::SmallDisk, fill_disk),
    ("kill -9 and its disk lost", 4, Needs::Disk, lose_disk),
    ("majority lost, the operator's act", 4, Needs::Nothing, lose_majority),
];

/// The names and weights of the faults that the shard can have, and whose name contains `only`.
pub fn possible(shard: &LoadedShard, only: &str) -> Vec<(&'static str, usize)> {
    let setup = shard.setup();
    let has = |needs: &Needs| match needs {
        Needs::Nothing => true,
        Needs::FiveVoters => setup.voters == 5,
        Needs::Disk => setup.is_durable,
        Needs::SmallDisk => shard.can_fill_disk(),
        Needs::PreferredLeader => setup.has_preferred_leader,
        Needs::Firewall => setup.firewall.is_some(),
        Needs::Proxy => setup.firewall.is_none(),
        Needs::ProxyAndPreferredLeader => setup.firewall.is_none() && setup.has_preferred_leader,
    };
    let faults = FAULTS.iter().filter(|(name, _, needs, _)| name.contains(only) && has(needs));
    faults.map(|&(name, weight, ..)| (name, weight)).collect()
}

pub fn apply(name: &str, round: &mut Round) {
    let (.., steps) = FAULTS.iter().find(|fault| fault.0 == name).unwrap();
    steps(round);
}

fn kill_leader(round: &mut Round) {
    let leader = round.begin_failover();
    round.shard.kill(leader);
    round.await_next_leader();
    round.load(0..=800);
    round.shard.start(leader);
}

fn kill_follower(round: &mut Round) {
    let victim = round.follower();
    round.shard.kill(victim);
    round.load(0..=1_000);
    round.shard.start(victim);
}

/// The shard loses the member with the first kill, so the later ones take nothing more from it.
fn kill_twice(round: &mut Round) {
    let victim = round.follower();
    round.shard.kill(victim);
    round.load(0..=500);
    for _ in 0..round.injector.between(1..=3) {
        round.shard.start(victim);
        round.load(0..=400);
        round.shard.kill(victim);
    }
    round.shard.start(victim);
}

fn kill_two(round: &mut Round) {
    let (follower, leader) = (round.follower(), round.begin_failover());
    round.shard.kill(leader);
    round.shard.kill(follower);
    round.await_next_leader();
    round.load(0..=800);
    round.shard.start(follower);
    round.shard.start(leader);
}

fn kill_majority(round: &mut Round) {
    let mut victims = round.injector.shuffled(round.followers());
    victims.truncate(round.shard.setup().voters / 2);
    victims.push(round.leader());
    let victims = round.injector.shuffled(victims);
    restart(round, victims);
}

fn kill_all(round: &mut Round) {
    restart(round, round.shard.responsive());
}

fn restart(round: &mut Round, victims: Vec<usize>) {
    for &victim in &victims {
        round.shard.kill(victim);
    }
    round.load(0..=500);
    for victim in round.injector.shuffled(victims) {
        round.shard.start(victim);
    }
}

fn freeze_leader(round: &mut Round) {
    let leader = round.begin_failover();
    round.shard.allow_losses(leader);
    round.shard.set_frozen(leader, true);
    let end = Instant::now() + round.duration(1_000..=5_000);
    round.await_next_leader();
    round.shard.load_for(end.saturating_duration_since(Instant::now()));
    round.shard.set_frozen(leader, false);
}

/// For about an election timeout, so another process may or may not take over.
fn freeze_leader_briefly(round: &mut Round) {
    round.shard.allow_losses(round.leader());
    round.freeze(&[round.leader()], 200..=700);
}

fn freeze_follower(round: &mut Round) {
    let victim = round.follower();
    round.freeze(&[victim], 200..=5_000);
}

/// The leader must lose none of the logs that it accepts meanwhile: its Raft log is the longest.
fn freeze_followers(round: &mut Round) {
    round.freeze(&round.followers(), 3_000..=3_000);
}

/// The target is frozen at a random moment of the transfer, and that must cost no logs.
fn freeze_transfer_target(round: &mut Round) {
    let leader = kill_preferred_leader(round);
    begin_transfer_back(round, leader);
    round.injector.idle(9);
    round.freeze(&[PREFERRED], 800..=1_800);
    round.shard.await_leader_among(&[PREFERRED]);
}

/// The target campaigns just after the leader has aborted the transfer, and that must cost no logs.
/// The delay keeps the request to campaign in flight until the target is frozen. It also lets the
/// target win, because nothing that the leader sends after the abort has arrived by then.
fn campaign_late(round: &mut Round) {
    const DELAY_MS: u64 = 100;
    let leader = kill_preferred_leader(round);
    let mut outgoing = round.all_links();
    outgoing.retain(|&[from, _]| from == leader);
    round.delay(&outgoing, DELAY_MS..=DELAY_MS);
    let aborted = round.shard.transfers_aborted(leader);
    begin_transfer_back(round, leader);
    round.shard.await_replication(leader, PREFERRED, Duration::from_secs(20));
    round.load(DELAY_MS / 4..=DELAY_MS / 2);
    round.shard.set_frozen(PREFERRED, true);
    round.shard.await_transfer_end(leader, aborted);
    round.load(DELAY_MS / 10..=DELAY_MS / 2);
    round.shard.set_frozen(PREFERRED, false);
    round.load(DELAY_MS..=3 * DELAY_MS);
    round.shard.links().heal();
    round.shard.await_leader_among(&[PREFERRED]);
}

/// Returns the next leader, without load, so that a returning process catches up sooner.
fn kill_preferred_leader(round: &mut Round) -> usize {
    if round.leader() == PREFERRED {
        round.begin_failover();
    }
    round.shard.kill(PREFERRED);
    let leader = round.shard.await_leader();
    round.shard.stop_load();
    leader
}

fn begin_transfer_back(round: &mut Round, leader: usize) {
    let transfers = round.shard.transfers_begun(leader);
    round.shard.start(PREFERRED);
    round.shard.await_transfers_begun(leader, transfers + 1);
}

fn shut_down_leader(round: &mut Round) {
    let leader = round.begin_failover();
    round.shard.restart_gracefully(leader, round.injector.chance(1, 2));
}

fn shut_down_follower(round: &mut Round) {
    let victim = round.follower();
    round.shard.restart_gracefully(victim, round.injector.chance(1, 2));
}

fn cut_off_leader(round: &mut Round) {
    depose_leader(round, round.links_of(round.leader()));
    round.load(0..=3_000);
}

fn leader_hears_nothing(round: &mut Round) {
    depose_leader(round, round.followers().iter().map(|&from| [from, round.leader()]).collect());
    round.load(0..=2_000);
}

fn leader_is_not_heard(round: &mut Round) {
    depose_leader(round, round.followers().iter().map(|&to| [round.leader(), to]).collect());
    round.load(0..=2_000);
}

fn depose_leader(round: &mut Round, cut_links: Vec<[usize; 2]>) {
    let leader = round.begin_failover();
    round.shard.allow_losses(leader);
    round.shard.links().cut(&cut_links);
    round.shard.await_step_down(leader);
    round.await_next_leader();
}

fn cut_off_follower(round: &mut Round) {
    let victim = round.follower();
    round.shard.links().cut(&round.links_of(victim));
    round.load(200..=4_000);
}

fn cut_one_direction(round: &mut Round) {
    let victim = round.follower();
    let link = round.injector.one_of(&round.links_of(victim));
    round.shard.links().cut(&[link]);
    round.load(500..=4_000);
}

/// With three voters, nothing commits until the links heal or the killed process returns.
fn kill_leader_with_follower_cut_off(round: &mut Round) {
    let follower = round.follower();
    round.shard.links().cut(&round.links_of(follower));
    round.load(0..=1_000);
    round.shard.kill(round.leader());
    round.load(0..=1_000);
    round.shard.start(round.leader());
    round.load(0..=1_000);
}

fn lose_everywhere(round: &mut Round) {
    round.shard.allow_losses_everywhere();
    round.lose_packets(&round.all_links(), 10..=250);
    round.load(1_000..=4_000);
}

fn lose_around_leader(round: &mut Round) {
    round.shard.allow_losses_everywhere();
    round.lose_packets(&round.links_of(round.leader()), 100..=600);
    round.load(1_000..=4_000);
}

fn reject_everywhere(round: &mut Round) {
    round.shard.allow_losses_everywhere();
    round.shard.links().filter(&round.all_links(), Verdict::Reset);
    round.load(50..=1_500);
}

fn reject_around_leader(round: &mut Round) {
    round.shard.allow_losses_everywhere();
    round.shard.links().filter(&round.links_of(round.leader()), Verdict::Reset);
    round.load(50..=2_500);
}

fn kill_leader_under_loss(round: &mut Round) {
    round.shard.allow_losses_everywhere();
    round.lose_packets(&round.all_links(), 10..=150);
    kill_leader(round);
    round.load(0..=1_000);
}

fn delay_everywhere(round: &mut Round) {
    round.shard.allow_losses_everywhere();
    round.delay(&round.all_links(), 1..=80);
    round.load(1_000..=4_000);
}

fn delay_leader(round: &mut Round) {
    round.shard.allow_losses_everywhere();
    round.delay(&round.links_of(round.leader()), 50..=400);
    round.load(1_000..=4_000);
}

fn reset_everywhere(round: &mut Round) {
    round.shard.allow_losses_everywhere();
    for link in round.all_links().into_iter().filter(|[from, to]| from < to) {
        round.shard.links().proxy().reset(link);
    }
    round.load(200..=1_000);
}

fn reset_repeatedly(round: &mut Round) {
    round.shard.allow_losses_everywhere();
    for _ in 0..round.injector.between(5..=30) {
        let link = round.injector.one_of(&round.all_links());
        round.shard.links().proxy().reset(link);
        round.load(1..=150);
    }
}

fn kill_leader_under_delay(round: &mut Round) {
    round.shard.allow_losses_everywhere();
    round.delay(&round.all_links(), 1..=40);
    kill_leader(round);
    round.load(0..=1_000);
}

/// Segments are allocated as a whole, so the replica notices a full disk only after a while. It
/// must then stop itself, and return with everything that it has acknowledged.
fn fill_disk(round: &mut Round) {
    let victim = round.shard.fill_disk();
    round.shard.stop_load();
    let mut batches = 0;
    let reason = loop {
        if let Some(reason) = round.shard.stop_reason(victim) {
            break reason;
        }
        assert!(batches < FULL_DISK_BATCHES, "process {victim} continues with a full disk");
        batches += 1;
        round.shard.write_large_batch(victim);
    };
    assert!(reason.contains("No space"), "process {victim} stopped for another reason: {reason}");
    if victim == round.leader() {
        round.await_next_leader();
    }
    round.shard.kill(victim);
    round.load(0..=500);
    round.shard.free_disk();
    round.shard.start(victim);
}

/// A process that returns without its Raft log is admitted as a new member.
fn lose_disk(round: &mut Round) {
    let victim = round.injector.one_of(&round.shard.responsive());
    if victim == round.leader() {
        round.begin_failover();
    }
    round.shard.wipe(victim);
    if victim == round.leader() {
        round.await_next_leader();
    }
    round.load(0..=1_000);
    round.shard.start(victim);
}

/// All processes but one lose their disks, and the operator restores the shard from the survivor.
/// All logs are replicated first, so none may be missing afterwards.
fn lose_majority(round: &mut Round) {
    let shard = &mut *round.shard;
    shard.stop_load();
    shard.await_convergence(Duration::from_secs(20));
    let survivor = round.injector.one_of(&shard.responsive());
    let (victims, lineage) = (shard.others(survivor), shard.lineage(survivor));
    for &victim in &victims {
        shard.wipe(victim);
    }
    shard.await_waiting(survivor, WaitsFor::Majority);
    if shard.setup().is_durable && round.injector.chance(1, 2) {
        shard.kill(survivor);
        shard.start(survivor);
    }
    for victim in victims {
        shard.start(victim);
    }
    // The survivor refuses until it is sure that it has lost its majority.
    let force = ["-P", shard.name(survivor), "--yes"];
    wait::until("force-new-cluster to succeed", Duration::from_secs(20), || {
        shard.cluster().tool("force-new-cluster", &force).0 == 0
    });
    // The survivor may already have transferred leadership to the preferred leader.
    shard.await_leader();
    assert_ne!(shard.lineage(survivor), lineage, "the survivor has not begun a new lineage");
}

/// Overlapping faults of processes and links. In memory, all kills hit the same minority.
fn storm(round: &mut Round) {
    round.shard.allow_losses_everywhere();
    let everyone = round.shard.responsive();
    let mut killable = round.injector.shuffled(everyone.clone());
    if !round.shard.setup().is_durable {
        killable.truncate(everyone.len() / 2);
    }
    let end = Instant::now() + round.duration(2_000..=6_000);
    while Instant::now() < end {
        storm_step(round, &killable);
        round.load(10..=400);
    }
    round.shard.links().heal();
    for i in everyone {
        if round.shard.is_frozen(i) {
            round.shard.set_frozen(i, false);
        } else if !round.shard.is_running(i) {
            round.shard.start(i);
        }
    }
}

fn storm_step(round: &mut Round, killable: &[usize]) {
    let link @ [process, _] = round.injector.one_of(&round.all_links());
    let has_firewall = round.shard.setup().firewall.is_some();
    match round.injector.between(1..=6) {
        1 => match round.injector.one_of(killable) {
            victim if round.shard.is_running(victim) => round.shard.kill(victim),
            victim => round.shard.start(victim),
        },
        2 if !round.shard.is_running(process) => {}
        2 => round.shard.set_frozen(process, !round.shard.is_frozen(process)),
        3 => round.shard.links().cut(&[link]),
        4 if has_firewall => round.lose_packets(&[link], 50..=500),
        4 => round.delay(&[link], 5..=200),
        5 if has_firewall => round.shard.links().filter(&[link], Verdict::Reset),
        5 => round.shard.links().proxy().reset(link),
        _ => round.shard.links().heal(),
    }
}
