//! What is only on disk any more: a member that starts again applies it at the pace of its
//! callbacks, and a leader reads it for a follower a little at a time. Neither may take memory or
//! time by the length of the log.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

use harness::replicas::{P0, P1};
use mako_raft::ids::{Level, LogIndex, MemberId, ProcessId, Slot, Term, Time};
use mako_raft::replica::log_start::{LogStart, StreamStart};
use mako_raft::replica::message::{PeerMessage, Standing};
use mako_raft::replica::output::{Event, Gate, Outputs, WaitsFor};
use mako_raft::replica::{Limits, Recovered};
use raft::eraftpb::{ConfState, HardState, Message, MessageType};

use super::replaying::{
    entry, id, leader_appends, leader_sends, lineage, meet, origin, Disk, Replaying, HELD_MAX,
    LATER_MAX, LOG_BYTES, MIB, READ_PER_TURN_MAX, TERM,
};

#[test]
fn a_restart_applies_a_long_log_at_the_pace_of_its_callbacks() {
    const LAST: u64 = 400;
    let now = Time(1_000_000);
    let mut host = Replaying::restarted(1, LAST, now);
    let mut turns = 0;
    while host.replica.has_work() {
        let (_, read) = host.turn();
        assert!(read <= READ_PER_TURN_MAX, "{read} bytes in one turn");
        turns += 1;
        assert!(turns < LAST, "a replica whose workers have enough to do rests");
    }
    assert!(host.replica.waits_for_deliveries());
    assert!((HELD_MAX / 2..HELD_MAX).contains(&host.held()), "{} bytes", host.held());

    // Meanwhile it is a member like any: it answers, and votes.
    let peer = ProcessId(2);
    host.replica.peer_up(peer, origin(2).run);
    host.replica.receive(
        peer,
        PeerMessage::Standing(Standing { member: Some((lineage(), id(2))), ..Standing::default() }),
    );
    host.turn();
    let mut heartbeat = Message {
        from: id(2).get(),
        to: id(1).get(),
        term: TERM,
        commit: LAST,
        ..Message::default()
    };
    heartbeat.set_msg_type(MessageType::MsgHeartbeat);
    host.replica.receive(peer, PeerMessage::Raft(lineage().id, Box::new(heartbeat)));
    assert!(host.replica.has_work());
    let answers = |sent: &[(ProcessId, PeerMessage)], kind| {
        sent.iter().any(
            |(_, message)| matches!(message, PeerMessage::Raft(_, m) if m.get_msg_type() == kind),
        )
    };
    let mut sent = host.turn().0;
    sent.extend(host.turn().0);
    assert!(answers(&sent, MessageType::MsgHeartbeatResponse), "{sent:?}");
    let mut ask = Message {
        from: id(2).get(),
        to: id(1).get(),
        term: TERM + 1,
        index: LAST,
        log_term: TERM,
        ..Message::default()
    };
    ask.set_msg_type(MessageType::MsgRequestVote);
    ask.context = bytes::Bytes::from_static(b"CampaignTransfer");
    host.replica.receive(peer, PeerMessage::Raft(lineage().id, Box::new(ask)));
    let mut sent = host.turn().0;
    sent.extend(host.turn().0);
    assert!(answers(&sent, MessageType::MsgRequestVoteResponse), "{sent:?}");
    assert!(!host.replica.has_work(), "and rests again");

    // And each callback that returns lets the next be read.
    while host.deliver_one() {
        while host.replica.has_work() {
            let (_, read) = host.turn();
            assert!(read <= READ_PER_TURN_MAX, "{read} bytes in one turn");
            assert!(host.held() < HELD_MAX, "{} bytes", host.held());
        }
    }
    assert_eq!(host.called, LAST - 1);
    assert!(!host.replica.waits_for_deliveries());
}

#[test]
fn a_replay_without_a_file_handle_rests_until_a_tick_says_so_once_and_goes_on_when_there_is_one() {
    const LAST: u64 = 40;
    const SAID: &str = "cannot read the entries to deliver";
    let mut now = Time(1_000_000);
    let mut host = Replaying::restarted(1, LAST, now);
    host.out_of_handles.store(true, Ordering::Relaxed);
    let rest = |host: &mut Replaying| {
        let mut turns = 0;
        while host.replica.has_work() {
            host.turn();
            turns += 1;
            assert!(turns < 20, "what can't be read is not tried again before a tick");
        }
    };
    rest(&mut host);
    for _ in 0..5 {
        now = now.plus_millis(10);
        host.replica.tick(now);
        rest(&mut host);
    }
    let said = host.notices.iter().filter(|(_, text)| text.contains(SAID)).count();
    assert_eq!((said, host.worker.len()), (1, 0), "{:?}", host.notices);
    // What it was told of the last tick holds until the next.
    host.out_of_handles.store(false, Ordering::Relaxed);
    rest(&mut host);
    assert!(host.worker.is_empty());
    now = now.plus_millis(10);
    host.replica.tick(now);
    rest(&mut host);
    while host.deliver_one() {
        rest(&mut host);
    }
    assert_eq!(host.called, LAST - 1);
}

fn acknowledged(sent: &[(ProcessId, PeerMessage)]) -> Option<u64> {
    let answers = sent.iter().filter_map(|(_, message)| match message {
        PeerMessage::Raft(_, m)
            if m.get_msg_type() == MessageType::MsgAppendResponse && !m.reject =>
        {
            Some(m.index)
        }
        _ => None,
    });
    answers.max()
}

/// Nothing is delivered, and the end of the log fills the memory that it may have: what comes is
/// taken all the same.
#[test]
fn a_member_that_replays_a_long_log_acknowledges_what_comes_meanwhile() {
    const LAST: u64 = 400;
    let mut now = Time(1_000_000);
    let limits = Limits { log_memory_bytes: 8 * MIB, ..Limits::default() };
    let mut host = Replaying::restarted_with(1, LAST, now, 1, limits, 31);
    meet(&mut host, 2, id(2));
    for index in LAST + 1..=LAST + LATER_MAX {
        now = now.plus_millis(10);
        host.replica.tick(now);
        leader_appends(&mut host, entry(index, 1));
        let mut sent = Vec::new();
        while host.replica.has_work() {
            sent.extend(host.turn().0);
        }
        assert_eq!(acknowledged(&sent), Some(index), "{:?}", host.replica.status());
        let held = host.held() + host.replica.status().log_bytes;
        assert!(held < 13 * MIB, "{held} bytes, {} of them with the workers", host.held());
    }
    assert_eq!(host.called, 0);
    while host.deliver_one() {
        while host.replica.has_work() {
            host.turn();
        }
        now = now.plus_millis(10);
        host.replica.tick(now);
    }
    assert!(host.called >= LAST + LATER_MAX - 2, "{}", host.called);
}

/// The end of the log comes back with the process, and is committed: nothing of it is read from
/// disk to be applied.
#[test]
fn entries_in_memory_are_applied_a_little_in_each_turn_too() {
    const LAST: u64 = 400;
    let mut host = Replaying::restarted_with(1, LAST, Time(1_000_000), 1, Limits::default(), LAST);
    while host.replica.has_work() {
        let held = host.held();
        host.turn();
        assert!(host.held() - held < 20 * MIB, "{} bytes in one turn", host.held() - held);
    }
    assert_eq!(host.worker.len() as u64, LAST - 1);
}

#[test]
fn a_callback_that_is_blocked_during_a_replay_holds_up_its_own_partition_only() {
    const LAST: u64 = 400;
    let mut now = Time(1_000_000);
    let mut host = Replaying::restarted_with(1, LAST, now, 2, Limits::default(), 0);
    let mut last_of_p1 = Slot(0);
    for _ in 0..400 {
        now = now.plus_millis(10);
        host.replica.tick(now);
        while host.replica.has_work() {
            host.turn();
        }
        let (worker, replica) = (&mut host.host.process.worker, &mut host.host.replica);
        for delivery in worker.drain(..).filter(|delivery| delivery.partition == P1) {
            last_of_p1 = delivery.first_slot;
            replica.delivered(P1, last_of_p1);
        }
    }
    assert_eq!(last_of_p1, Slot(LAST / 2 - 1));
}

/// A short log that a blocked callback holds is part of a record with long ones of other
/// partitions, which go on: what it counts for is what it takes.
#[test]
fn a_replay_beside_a_blocked_callback_does_not_keep_the_records_that_it_read() {
    const LAST: u64 = 400;
    let live = Arc::new(AtomicU64::new(0));
    let records = Some(live.clone());
    let disk = Disk {
        last: LAST,
        partitions: 2,
        read: Arc::default(),
        out_of_handles: Arc::default(),
        records,
    };
    let limits = Limits { log_memory_bytes: 16 * MIB, ..Limits::default() };
    let mut host = Replaying::restarted_from(disk, 1, LAST, Time(1_000_000), limits, 0);
    host.work_with_p0_blocked();
    assert_eq!(
        host.worker.len() as u64,
        LAST / 2,
        "nothing keeps the other partition from its end"
    );
    let live = live.load(Ordering::Relaxed) as usize;
    assert!(live <= READ_PER_TURN_MAX, "{live} bytes of records, of which {} wait", host.held());
}

/// What a blocked callback holds of a replay is memory too once the replay is over, and the log has
/// the rest of the bound.
#[test]
fn logs_of_a_replay_that_a_blocked_callback_holds_count_against_the_bound() {
    const LAST: u64 = 60;
    let mut now = Time(1_000_000);
    let limits = Limits { log_memory_bytes: 16 * MIB, ..Limits::default() };
    let mut host = Replaying::restarted_with(1, LAST, now, 2, limits, 0);
    meet(&mut host, 2, id(2));
    host.work_with_p0_blocked();
    let replayed = host.held();
    assert!(replayed >= (LAST as usize / 2 - 1) * LOG_BYTES, "{replayed} bytes");
    for index in LAST + 1..=LAST + LATER_MAX {
        now = now.plus_millis(10);
        host.replica.tick(now);
        leader_appends(&mut host, entry(index, 2));
        host.work_with_p0_blocked();
        let memory = replayed + host.replica.status().log_bytes;
        assert!(memory < 17 * MIB, "{memory} bytes, {replayed} of them read from disk");
        if host.credit == Some(0) {
            break;
        }
    }
    assert_eq!(host.credit, Some(0), "the leader is told to stop");
    assert!(host.replica.status().log_bytes >= 7 * MIB, "{:?}", host.replica.status());
}

/// Until its apply workers are through it does not campaign; it is to be seen that nobody leads.
#[test]
fn a_voter_that_replays_forgets_a_leader_that_died() {
    const LAST: u64 = 400;
    let mut now = Time(1_000_000);
    let limits = Limits { log_memory_bytes: 8 * MIB, ..Limits::default() };
    let mut host = Replaying::restarted_with(1, LAST, now, 1, limits, 0);
    meet(&mut host, 2, id(2));
    let heartbeat = Message { commit: LAST, ..Message::default() };
    leader_sends(&mut host, TERM, heartbeat, MessageType::MsgHeartbeat);
    while host.replica.has_work() {
        host.turn();
    }
    assert_eq!(host.replica.status().leader, Some(ProcessId(2)));
    host.replica.peer_down(ProcessId(2));
    for _ in 0..200 {
        now = now.plus_millis(10);
        host.replica.tick(now);
        while host.replica.has_work() {
            host.turn();
        }
    }
    assert_eq!(host.replica.status().leader, None);
    assert_eq!(host.replica.status().waits_for, WaitsFor::Replay);
}

#[test]
fn a_member_that_replays_its_log_is_not_made_to_read_all_of_it_to_lead() {
    const LAST: u64 = 400;
    let now = Time(1_000_000);
    let mut host = Replaying::restarted(1, LAST, now);
    meet(&mut host, 2, id(2));
    while host.replica.has_work() {
        host.turn();
    }
    let heartbeat = Message { commit: LAST, ..Message::default() };
    leader_sends(&mut host, TERM, heartbeat, MessageType::MsgHeartbeat);
    host.turn();
    leader_sends(&mut host, TERM, Message::default(), MessageType::MsgTimeoutNow);
    let (_, read) = host.turn();
    assert!(read <= READ_PER_TURN_MAX, "{read} bytes in one turn");
    assert_eq!(host.replica.status().term.0, TERM, "it does not campaign");
}

/// Processes 1 and 2 were replaced by members that this one learns of at the end of its log.
#[test]
fn a_member_that_replays_its_log_does_not_go_on_alone_beside_members_that_it_does_not_know_yet() {
    const LAST: u64 = 400;
    let mut now = Time(1_000_000);
    let limits = Limits { log_memory_bytes: 8 * MIB, ..Limits::default() };
    let mut host = Replaying::restarted_with(0, LAST, now, 1, limits, 0);
    meet(&mut host, 1, MemberId::new(4).unwrap());
    meet(&mut host, 2, MemberId::new(5).unwrap());
    for _ in 0..200 {
        now = now.plus_millis(10);
        host.replica.tick(now);
        while host.replica.has_work() {
            host.turn();
        }
    }
    assert_eq!(host.replica.status().waits_for, WaitsFor::Replay);
    let refused = host.replica.restore_alone().unwrap_err();
    assert!(refused.contains("replaying its log"), "{refused}");
}

/// Three connected members, of which each has so many entries on disk.
fn shard(lasts: [u64; 3], now: Time) -> Vec<Replaying> {
    let mut hosts: Vec<Replaying> =
        (0..3).zip(lasts).map(|(process, last)| Replaying::restarted(process, last, now)).collect();
    for (a, b) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
        hosts[a].replica.peer_up(ProcessId(b as u16), origin(b as u16).run);
    }
    hosts
}

/// A tick, and all that comes of it.
fn tick(hosts: &mut [Replaying], now: Time) {
    hosts.iter_mut().for_each(|host| host.replica.tick(now));
    loop {
        for from in 0..hosts.len() {
            let (sent, read) = hosts[from].turn();
            assert!(read <= READ_PER_TURN_MAX, "process {from} read {read} bytes in one turn");
            while hosts[from].deliver_one() {}
            if hosts[from].gate.holds() {
                hosts[from].replica.intakes_drained();
            }
            for (to, message) in sent {
                hosts[usize::from(to.0)].replica.receive(ProcessId(from as u16), message);
            }
        }
        if !hosts.iter().any(|host| host.replica.has_work()) {
            return;
        }
    }
}

#[test]
fn a_leader_reads_for_a_follower_a_little_in_each_turn() {
    const LAST: u64 = 240;
    let mut now = Time(1_000_000);
    // All of it, all of it, and nothing.
    let mut hosts = shard([LAST, LAST, 0], now);
    for _ in 0..200 {
        now = now.plus_millis(10);
        tick(&mut hosts, now);
    }
    assert!(hosts.iter().any(|host| host.gate == Gate::Open), "somebody leads");
    assert!(
        hosts.iter().all(|host| host.called == LAST - 1),
        "{:?}",
        hosts.iter().map(|h| h.called).collect::<Vec<_>>()
    );
}

/// The entry that raised the shard's level is before the log start, and nobody reads it again.
#[test]
fn a_witness_that_starts_again_knows_at_once_the_shards_level_and_that_it_never_leads() {
    let lineage = lineage();
    let start = LogStart {
        index: LogIndex(50),
        term: Term(TERM),
        level: Level(1),
        configuration: ConfState { voters: vec![1, 2, 3], ..ConfState::default() },
        members: lineage.members.clone(),
        highest_member: id(2),
        streams: vec![StreamStart { partition: P0, last_slot: Slot(49), open: None }],
        preferred: None,
        wishes: Vec::new(),
        table: None,
        epoch: Default::default(),
        provenance: Default::default(),
        timestamps: Default::default(),
        complete_at: LogIndex(0),
        checks: Default::default(),
        origin: None,
    };
    let recovered = Recovered {
        lineage,
        member: id(0),
        hard_state: HardState { term: TERM, commit: 60, ..HardState::default() },
        start: Some(start),
        last_index: 60,
        tail: (51..=60).map(|index| entry(index, 1)).collect(),
        older: None,
        state: None,
        checkpoints: Vec::new(),
        host_has: Vec::new(),
    };
    let disk = Disk {
        last: 60,
        partitions: 1,
        read: Arc::default(),
        out_of_handles: Arc::default(),
        records: None,
    };
    // Mako submits on this process, which keeps early logs for a leadership to come.
    let mut host = Replaying::resumed(disk, 0, recovered, Time(1_000_000), Limits::default());
    let mut out = Outputs::default();
    host.replica.advance(&mut out);
    let levels = out.events.iter().filter(|event| matches!(event, Event::Level(Level(1))));
    assert_eq!(levels.count(), 1, "{:?}", out.events);
    let keeps_logs =
        |event: &Event| matches!(event, Event::Gate(gate) if !matches!(gate, Gate::Closed { .. }));
    assert!(!out.events.iter().any(keeps_logs), "{:?}", out.events);
}
