//! The features that a seed turns on or off. A rule can refer only to the features above it.

use mako_raft::ids::ProcessId;

use super::{Datagram, Plan};
use crate::sim::random::Random;
use crate::sim::table::Set;
use Feature::*;

/// Decides for the seed, or returns `None` to leave that to chance.
type Rule = fn(Set<Feature>) -> Option<bool>;

pub struct Row {
    /// The share of seeds that have it, unless the profile says otherwise.
    pub permille: u64,
    pub rule: Rule,
    /// Draws its numbers.
    pub apply: fn(&mut Plan, &mut Random),
}

fn often(permille: u64) -> Row {
    Row { permille, rule: |_| None, apply: |_, _| {} }
}

impl Row {
    fn rule(self, rule: Rule) -> Self {
        Self { rule, ..self }
    }

    fn apply(self, apply: fn(&mut Plan, &mut Random)) -> Self {
        Self { apply, ..self }
    }
}

fn only_if(is_possible: bool) -> Option<bool> {
    (!is_possible).then_some(false)
}

fn always_if(is_needed: bool) -> Option<bool> {
    is_needed.then_some(true)
}

/// The host has snapshots and no watermark, and has declared none of these.
fn may_declare(it: Set<Feature>, others: &[Feature]) -> Option<bool> {
    only_if(it.has(Snapshots) && !it.has(Watermark) && !it.has_any(others))
}

fn unplanned(it: Set<Feature>) -> Option<bool> {
    only_if(!it.has(Planned))
}

table! {
    pub enum Feature -> Row {
        // The run.

        /// Only planned events occur, so no accepted log may be lost.
        Planned "planned" => often(100),
        /// The operator changes members, restores, forces and wipes in any order.
        Careless "careless" => often(40).rule(unplanned).apply(|plan, random| {
            plan.voters = random.pick(&[1, 1, 3, 3, 3, 3, 5]);
            (plan.faults_ms, plan.fault_gap_ms) = (random.within(15_000, 45_000), 4_000);
            (plan.partitions, plan.load.gap_us) = (1, 800_000);
        }),
        /// More is lost than the shard tolerates.
        Reckless "reckless" => often(40).rule(|it| always_if(it.has(Careless)).or(unplanned(it))),
        /// Faults outside a working core stay for good.
        LastingFaults "lasting-faults" => often(200).rule(|it| only_if(!it.has_any(&[Planned, Reckless]))),
        /// A replica is taken away when the status or a guard allows it.
        TakeAway "take-away" => often(250).rule(|it| only_if(!it.has_any(&[Planned, Reckless]))),
        /// A restore stops at any entry, or in a cluster at one time.
        Archive "archive" => often(500),
        /// Two to four shards, whose transactions span them.
        Cluster "cluster" => often(120).rule(|it| only_if(!it.has(Reckless))).apply(|plan, random| {
            plan.shards = random.pick(&[2, 2, 2, 2, 3, 3, 4]);
            plan.cross_permille = random.pick(&[300, 700]);
            (plan.partitions, plan.voters) = (plan.partitions.min(3), random.pick(&[3, 3, 3, 4, 5]));
        }),

        // The host.

        /// The host is the bank, and otherwise the ledger.
        Watermark "watermark" => often(400).rule(|it| always_if(it.has(Cluster))).apply(|plan, _| {
            plan.limits.window_min_bytes = 8 << 10;
        }),
        Snapshots "snapshots" => often(750).rule(|it| always_if(it.has(Cluster))),
        Undo "undo" => often(450).rule(|it| always_if(it.has(Cluster)).or(only_if(it.has(Watermark)))),
        /// A timer thread makes promises, whether or not the host executes.
        Timer "timer" => often(350).rule(|it| only_if(it.has(Watermark) && !it.has(Cluster))),
        Formats "formats" => often(700).rule(|it| only_if(it.has(Watermark))),
        /// The ledger executes after the commit, and has back-pressure. While faults strike, it is
        /// offered ten times as many small logs as it can apply.
        Overload "overload" => often(120).rule(|it| may_declare(it, &[Careless])).apply(|plan, random| {
            plan.log_us = random.scale(4_000, 20_000);
            plan.overload_burst = 10 * plan.load.gap_us / plan.log_us;
            (plan.load.log_bytes, plan.load.long_permille) = (random.pick(&[32, 100]), 0);
        }),
        Pause "pause-callback" => often(300).rule(|it| may_declare(it, &[Overload])),
        Reload "reload" => often(350).rule(|it| may_declare(it, &[Overload])),
        UndoOnRefusal "undo-on-refusal" => often(250).rule(|it| may_declare(it, &[Overload, Pause, Reload])),
        SavesAsLeader "saves-as-leader" => often(300)
            .rule(|it| always_if(it.has(Overload)).or(may_declare(it, &[Pause, Reload, UndoOnRefusal]))),
        LiveScan "live-scan" => often(500).rule(|it| only_if(it.has(Watermark) && it.has(Snapshots))),
        Capture "capture" => often(300).rule(|it| only_if(it.has(Snapshots) && !it.has(LiveScan))),
        Digests "digests" =>
            often(850).rule(|it| only_if(it.has(Snapshots) && it.has_any(&[Watermark, Pause]))),
        PeriodicChecks "periodic-checks" => often(300).rule(|it| only_if(it.has(Digests)))
            .apply(|plan, _| plan.timing.check_interval_ms = 2_000),
        HeavyLoad "heavy-load" => often(150).rule(|it| only_if(!it.has(Careless)))
            .apply(|plan, random| {
                (plan.load.gap_us, plan.load.burst) = (random.scale(10_000, 80_000), random.scale(1, 12));
                plan.load.fragment_bytes = random.scale(64, 2_000) as usize;
            }),
        LongLogs "long-logs" => often(120).rule(|it| only_if(!it.has(HeavyLoad)))
            .apply(|plan, _| plan.load.long_permille = 900),
        SlowCallbacks "slow-callbacks" =>
            often(400).apply(|plan, random| plan.apply_us = random.scale(200, 20_000)),
        /// Callbacks sometimes fail or return late.
        FaultyHosts "faulty-hosts" => often(300).rule(unplanned),
        /// The host's threads also run in the middle of a turn.
        Preemption "preemption" => often(600),

        // The storage.

        Disks "disks" => often(500),
        /// Only some processes have their disk.
        MixedDisks "mixed-disks" => often(200).rule(|it| only_if(it.has(Disks))),
        /// `raft.durability: os`.
        Unsynced "unsynced" => often(300).rule(|it| only_if(it.has(Disks))),
        /// The host keeps its database in its own files.
        HostFiles "host-files" => often(600).rule(|it| {
            let has_only_committed_logs = !it.has(Snapshots) || it.has(SavesAsLeader);
            only_if(it.has(Disks) && has_only_committed_logs && !it.has_any(&[Watermark, MixedDisks, Reckless]))
        }),
        /// It commits many logs to them at a time, and only then are those delivered.
        Batches "batches" => often(600).rule(|it| only_if(it.has(HostFiles) && it.has(Snapshots))),
        SmallLog "small-log" => often(600).rule(|it| only_if(it.has(Snapshots) || !it.has(Watermark)))
            .apply(|plan, random| {
                // Nothing throttles a cluster, so its held logs need space for one round of releases.
                let least = if plan.features.has_any(&[Cluster, HeavyLoad]) { 32 << 10 } else { 16 << 10 };
                plan.limits.log_memory_bytes = random.pick(&[least, least, 3 * least]);
                plan.limits.log_disk_bytes = random.scale(6 << 10, 48 << 10);
                // This rate bounds how long repeated rebuilds keep the log after a temporary snapshot.
                if plan.features.has(HostFiles) {
                    plan.limits.fetched_bytes_per_ms = plan.limits.log_disk_bytes / 1_000;
                }
            }),
        Trimming "trimming" =>
            often(500).apply(|plan, random| plan.limits.log_tail_bytes = random.pick(&[0, 2 << 10])),
        SmallSpill "small-spill" => often(350).rule(|it| only_if(it.has(Snapshots))).apply(|plan, random| {
            match random.below(3) {
                0 => plan.without_spill = Some(random.pick(&[0, 2])),
                _ => plan.spill_bytes = random.pick(&[0, 16 << 10]),
            }
        }),
        /// A restart loads its snapshot although it could replay the whole Raft log.
        RestartLoads "restart-loads" => often(600).rule(|it| only_if(it.has(Snapshots) && it.has(Disks)))
            .apply(|plan, _| plan.limits.restart_savings_bytes = Some(0)),
        /// Routine saves and transfers are paced, and peers fetch in turn.
        Pacing "pacing" => often(800).rule(|it| only_if(it.has(Snapshots) && it.has(Disks)))
            .apply(|plan, random| plan.limits.paced_bytes_per_s_min = Some(random.scale(2 << 10, 256 << 10))),
        /// A replay of some tenths of a second justifies a snapshot, and saves and loads are quick.
        LongReplays "long-replays" => often(250).rule(|it| only_if(it.has(Snapshots))).apply(|plan, random| {
            plan.limits.long_replay_ms = Some(random.scale(100, 1_000));
            plan.table_us = plan.table_us.min(random.scale(2_000, 50_000));
        }),
        Compression "compression" => often(500),
        SmallBuffers "small-buffers" => often(500).rule(|it| only_if(!it.has(HeavyLoad)))
            .apply(|plan, random| {
                plan.limits.committed_bytes = random.pick(&[1, 2 << 10, 8 << 10]);
                plan.limits.message_bytes = random.pick(&[256, 4 << 10, 8 << 10]);
                (plan.limits.outbox_bytes, plan.limits.queue_bytes) = (1 << 10, 2 << 10);
            }),

        // The members.

        /// One or two voters.
        FewVoters "few-voters" => often(80).rule(|it| only_if(!it.has_any(&[Cluster, Careless])))
            .apply(|plan, random| plan.voters = random.pick(&[1, 2])),
        Learners "learners" =>
            often(250).apply(|plan, random| plan.learners = random.pick(&[1, 1, 1, 2])),
        /// Some hosts have no watermark yet.
        OldHosts "old-hosts" => often(150)
            .rule(|it| only_if(it.has(Watermark) && it.has(Snapshots) && !it.has_any(&[Cluster, Reckless]))),
        /// Processes have a member table and make inquiries. A shard with several groups has neither.
        Discovery "discovery" => often(900)
            .rule(|it| always_if(it.has_any(&[Cluster, Careless]))),
        Name "name" => often(350).rule(|it| only_if(it.has(Discovery))),
        /// Processes in memory wait for `mako-raft init` too.
        ManualBootstrap "manual-bootstrap" => often(200).rule(|it| only_if(it.has(Discovery))),
        /// Processes on disk do not wait for it.
        AutoBootstrap "auto-bootstrap" => often(250).rule(|it| only_if(!it.has(ManualBootstrap))),
        /// Any process is the designated one, or none.
        AnyDesignated "any-designated" => often(700).rule(|it| only_if(!it.has(Discovery)))
            .apply(|plan, random| {
                let process = ProcessId(random.below(plan.voters.into()) as u16);
                plan.designated = random.chance(800).then_some(process);
            }),
        Preferred "preferred" => often(500).rule(|it| only_if(!it.has(Cluster)))
            .apply(|plan, _| plan.preferred = plan.designated),
        /// Some processes leave the bootstrap and the first campaign to others.
        StandBack "stand-back" => often(200).rule(|it| only_if(!it.has(Watermark))),
        LateStart "late-start" => often(200),

        // The network and the event loop.

        /// The replicas are in different regions.
        Distance "distance" => often(300).apply(|plan, random| {
            plan.latency_us = (random.pick(&[12_500, 24_000]), 25_000);
        }),
        /// Frames are lost, repeated and reordered inside a connection.
        Datagrams "datagrams" => often(120).rule(unplanned).apply(|plan, random| {
            plan.datagram = Datagram {
                loss: random.pick(&[0, 10, 50, 150]),
                duplication: random.pick(&[0, 10, 50, 150]),
                reordering: random.pick(&[0, 20, 200]),
            }
        }),
        /// Calls and reports between shards are sometimes lost, late or repeated.
        LateCalls "late-calls" => often(400).rule(|it| only_if(it.has(Cluster) && !it.has(Planned))),
        /// The event loop wakes for every tick.
        Wakeful "wakeful" => often(100),
        /// A turn often takes only one message.
        SmallTurns "small-turns" => often(300),

        /// Only the designated process executes, as in a program with Mako's own startup.
        SoleExecutor "sole-executor" => often(150).rule(|it| {
            let needs_failover = it.has_any(&[Planned, Reckless, LastingFaults, TakeAway]);
            let is_other_host = it.has_any(&[Watermark, Overload, HostFiles]);
            only_if(it.has(Discovery) && !needs_failover && !is_other_host)
        }),
    }
}
