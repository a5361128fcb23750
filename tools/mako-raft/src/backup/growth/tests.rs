use bytes::{Bytes, BytesMut};
use mako_raft::backup::imported_log_start;
use mako_raft::ids::MemberId;
use mako_raft::types::lineage::Member;
use mako_raft::types::log_start::Timestamps;
use mako_raft::types::payload::ChunkWriter;
use mako_raft::types::snapshot::{Manifest, Part};

use super::*;

fn partitions(count: u32) -> Vec<PartitionId> {
    (0..count).map(PartitionId).collect()
}

fn place(shard: u16, shards: u16) -> Place {
    Place { name: "bank".to_owned(), shard, shards }
}

/// A backup with two partitions.
fn holdings(snapshot: Option<Manifest>) -> Holdings {
    let (entries_after, commit) = (LogIndex(0), LogIndex(0));
    Holdings { lineage: 7, partitions: partitions(2), entries_after, commit, snapshot }
}

/// A live scan from entry 1 to entry 40, at the watermark 3.
fn snapshot(parts: u32) -> Manifest {
    let me = Member { process: ProcessId(0), run: RunId(1), id: MemberId::new(1).unwrap() };
    let mut start = imported_log_start(&[(PartitionId(0), Slot(5)), (PartitionId(1), Slot(6))], me);
    start.timestamps = Timestamps::new([(PartitionId(0), 3), (PartitionId(1), 4)], 0);
    start.complete_at = LogIndex(40);
    let part = |partition| Part { partition, length: 1, checksum: 0 };
    Manifest { lineage: 7, start, parts: partitions(parts).into_iter().map(part).collect() }
}

fn log(partition: u32, timestamp: u64, length: usize) -> Bytes {
    let (partition, log) = (PartitionId(partition), vec![0; length]);
    let mut writer = ChunkWriter::for_log(ORIGIN, partition, &log, timestamp, |_| BytesMut::new());
    writer.push_timed(&log, timestamp);
    writer.seal().bytes
}

fn control(control: &Control) -> Bytes {
    encode_control(ORIGIN, &control.encode())
}

fn numbered(first: u64, data: impl IntoIterator<Item = Bytes>) -> Vec<Entry> {
    let entry = |(index, data)| Entry { index, term: 1, data, ..Entry::default() };
    (first..).zip(data).map(entry).collect()
}

/// Logs, promises, takeovers and clean stops. With `joins`, the later ones are in a cluster.
fn random_entries(mut seed: u64, joins: bool) -> Vec<Entry> {
    let mut below = move |limit: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) % limit
    };
    let mut epoch = 0;
    let data = (10..300).map(|clock| {
        let partition = below(2) as u32;
        match below(16) {
            _ if joins && clock == 50 => {
                control(&Control::Cluster(ClusterEntry::Join(place(0, 2))))
            }
            0 => control(&Control::Takeover),
            1 => control(&Control::CleanStop),
            2 | 3 if joins && clock > 50 => {
                epoch += 1;
                let opening = Opening { epoch, cut: clock - 9, floor: clock, shards: Vec::new() };
                control(&Control::Cluster(ClusterEntry::Open(opening)))
            }
            4..=6 if joins && clock > 50 => {
                let release = ClusterEntry::Release { epoch, released: clock, promised: 0 };
                control(&Control::Cluster(release))
            }
            7..=10 => Chunk::promise(ORIGIN, PartitionId(partition), clock).bytes,
            _ => log(partition, clock, 1),
        }
    });
    numbered(2, data)
}

/// The watermark and the released timestamp after each control entry, and at the end.
fn decisions(start: &LogStart, entries: &[Entry]) -> Vec<(u64, u64)> {
    let (mut position, mut decided) = (Position::new(Some(start), &[]), Vec::new());
    for (i, entry) in entries.iter().enumerate() {
        position.advance(entry);
        if matches!(Payload::parse(&entry.data), Ok(Payload::Control(_))) {
            decided.push((position.timestamps().watermark(), position.timestamps().released()));
        }
        assert_eq!(entry.index, 2 + i as u64);
    }
    decided.push((position.timestamps().watermark(), position.timestamps().released()));
    decided
}

#[test]
fn further_partitions_change_no_cut_and_no_release() {
    for seed in 0..200 {
        let (old, entries) = (snapshot(1), random_entries(seed, seed % 2 == 1));
        let mut growth = Growth::new(&holdings(Some(old.clone())), &partitions(5)).unwrap();
        let mut start = old.start.clone();
        growth.add_partitions(&mut start);
        let mut grown: Vec<_> = entries.chunks(7).flat_map(|it| growth.pass(it.to_vec())).collect();
        let scanned = grown[..growth.complete_at().0 as usize - 1].to_vec();
        assert_eq!(decisions(&start, &scanned), decisions(&old.start, &entries[..39]));
        grown.extend(growth.finish(None).unwrap());
        assert_eq!(decisions(&start, &grown), decisions(&old.start, &entries), "seed {seed}");
    }
}

#[test]
fn few_logs_wait_for_the_new_partitions() {
    let mut growth = Growth::new(&holdings(None), &partitions(3)).unwrap();
    let logs = (1..=100).map(|clock| log(clock as u32 % 2, clock, HELD_BYTES_MAX / 10));
    assert_eq!(growth.pass(numbered(1, logs)).len(), 109);
    assert_eq!(growth.new.timestamps().watermark(), 89);
}

#[test]
fn an_added_shard_begins_in_the_same_epoch_as_the_others() {
    let grown = |data: &[Bytes]| {
        let mut growth = Growth::new(&holdings(None), &partitions(2)).unwrap();
        growth.pass(numbered(1, data.to_vec()));
        growth
    };
    let single = [log(0, 20, 1), log(1, 10, 1)];
    let shards = vec![Participant { lineage: 1, seal: 1 }; 2];
    let open = ClusterEntry::Open(Opening { epoch: 4, cut: 20, floor: 30, shards });
    let joined = [ClusterEntry::Join(place(0, 2)), open].map(|it| control(&Control::Cluster(it)));
    let cluster = [&single[..], &joined].concat();
    for (data, former, epoch, floor) in [(&single[..], 1, 1, 20), (&cluster, 2, 5, 30)] {
        let added = grown(data).log_of_added_shard(&place(2, 3)).unwrap();
        let old = grown(data).finish(Some(&place(0, 3))).unwrap();
        let opening = opening_in(old.last().unwrap()).unwrap();
        assert_eq!((opening.epoch, opening.floor), (epoch, floor));
        assert_eq!((opening.grown_from(), opening.shards.len()), (Some(former), 3));
        assert_eq!(opening_in(&added[1]), Some(opening));
    }

    assert!(grown(&single).finish(Some(&place(1, 2))).unwrap_err().contains("added shard"));
    let refusal = |data: &[Bytes], ours| grown(data).log_of_added_shard(&ours).unwrap_err();
    assert!(refusal(&cluster, place(1, 3)).contains("whole backup"));
    let continued = [&cluster[..], &[log(0, 40, 1)]].concat();
    assert!(refusal(&continued, place(2, 3)).contains("backup of the whole cluster"));
    assert!(refusal(&[log(0, 0, 1)], place(1, 2)).contains("no timestamps"));
}

#[test]
fn a_backup_that_cannot_get_more_partitions_is_refused() {
    let refusal = |snapshot, count| Growth::new(&holdings(snapshot), &partitions(count)).err();
    assert!(refusal(None, 1).unwrap().contains("cannot shrink"));
    assert!(refusal(Some(snapshot(2)), 3).unwrap().contains("each partition separately"));
    assert_eq!(refusal(Some(snapshot(2)), 2), None);
    let mut growth = Growth::new(&holdings(None), &partitions(3)).unwrap();
    growth.pass(numbered(1, [log(0, 0, 1)]));
    assert!(growth.finish(None).unwrap_err().contains("no timestamps"));
}
