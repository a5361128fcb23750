//! Seeded round trips and mutations of the encoded snapshot messages.

use bytes::Bytes;
use raft::eraftpb::Entry;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use crate::types::ids::{GroupId, LogIndex, PartitionId};
use crate::types::message::PeerMessage;
use crate::types::samples::sample;
use crate::types::wire::{decode, encode, SHARE_BYTES};

use super::*;

const GROUP: GroupId = GroupId(3);

fn index(random: &mut SmallRng) -> LogIndex {
    LogIndex(random.r#gen::<u64>() >> random.gen_range(1..64))
}

fn id(random: &mut SmallRng) -> SnapshotId {
    SnapshotId { index: index(random), digest: random.r#gen() }
}

fn maybe<T>(random: &mut SmallRng, value: impl FnOnce(&mut SmallRng) -> T) -> Option<T> {
    random.r#gen::<bool>().then(|| value(random))
}

fn list<T>(random: &mut SmallRng, item: impl Fn(&mut SmallRng, u32) -> T) -> Vec<T> {
    (0..random.gen_range(0..4)).map(|nth| item(random, nth)).collect()
}

fn ability(random: &mut SmallRng) -> SaveAbility {
    use SaveAbility::*;
    [Unable, LastResort, WithPause, Later, Now][random.gen_range(0..5)]
}

fn advert(random: &mut SmallRng) -> Advert {
    Advert {
        database: DatabaseState::ALL[random.gen_range(0..DatabaseState::ALL.len())],
        ability: ability(random),
        saving: maybe(random, |r| SaveProgress { index: maybe(r, index), bytes: r.r#gen() }),
        last_save_ms: random.r#gen(),
        snapshot: maybe(random, id),
        entries_after: index(random),
        need: maybe(random, |r| Need { index: index(r), is_urgent: r.r#gen() }),
        pin: maybe(random, index),
        backlog_after: random.r#gen::<Option<u32>>().map(|index| LogIndex(index.into())),
        candidate: maybe(random, |r| super::Candidate { id: id(r), is_own: r.r#gen() }),
        is_snapshot_speculative: random.r#gen(),
        snapshot_confirmed: maybe(random, index),
        is_in_doubt: random.r#gen(),
        has_failed_save: random.r#gen(),
        leeway: maybe(random, |r| super::Leeway {
            ms: r.r#gen(),
            fetch: maybe(r, |r| super::DraftProgress { bytes: r.r#gen(), total_bytes: r.r#gen() }),
        }),
        replay: maybe(random, |r| ReplayAdvert {
            mark: index(r),
            shortcut: maybe(r, index),
            is_about_to_load: r.r#gen(),
        })
        .unwrap_or_default(),
    }
}

fn manifest(random: &mut SmallRng) -> Manifest {
    let parts = list(random, |r, nth| Part {
        partition: PartitionId(nth),
        length: r.r#gen(),
        checksum: r.r#gen(),
    });
    Manifest { lineage: random.r#gen(), start: sample(index(random).0.max(1), 2), parts }
}

fn entry(random: &mut SmallRng, nth: u32) -> Entry {
    let data = vec![random.r#gen(); [0, 5, 40, SHARE_BYTES][random.gen_range(0..4)]].into();
    Entry { index: 7 + u64::from(nth), term: 2, data, ..Entry::default() }
}

fn message(random: &mut SmallRng) -> PeerMessage {
    let offset = |random: &mut SmallRng, nth| (PartitionId(nth), random.r#gen());
    let message = match random.gen_range(0..8) {
        0 => SnapshotMessage::Advert(advert(random)),
        1 => SnapshotMessage::Save(index(random), ability(random)),
        2 => SnapshotMessage::Fetch(random.r#gen(), id(random), list(random, offset)),
        3 => SnapshotMessage::Manifest(random.r#gen(), manifest(random)),
        4 => SnapshotMessage::FetchEntries(index(random)),
        5 => SnapshotMessage::Withdraw(random.r#gen()),
        6 => SnapshotMessage::Withdrawn(
            random.r#gen(),
            crate::ids::Term(random.r#gen()),
            index(random),
        ),
        _ => return PeerMessage::Entries(random.r#gen(), list(random, entry)),
    };
    PeerMessage::Snapshot(random.r#gen(), Box::new(message))
}

fn mutate(random: &mut SmallRng, bytes: &[u8]) -> Bytes {
    let (mut bytes, at) = (bytes.to_vec(), random.gen_range(0..bytes.len()));
    match random.gen_range(0..4) {
        0 => bytes[at] ^= 1 << random.gen_range(0..8),
        1 => bytes[at..].iter_mut().take(8).for_each(|byte| *byte = !*byte),
        2 => bytes.insert(at, random.r#gen()),
        _ => drop(bytes.drain(at..=at)),
    }
    bytes.into()
}

#[test]
fn a_message_round_trips_and_is_refused_at_any_other_length() {
    for seed in 0..300 {
        let message = message(&mut SmallRng::seed_from_u64(seed));
        let bytes = Bytes::from(encode(GROUP, &message).joined());
        assert_eq!(decode(bytes.clone()), Ok((GROUP, message)), "seed {seed}");
        assert!((0..bytes.len()).all(|end| decode(bytes.slice(..end)).is_err()), "seed {seed}");
        assert!(decode([&bytes[..], &[0]].concat().into()).is_err(), "seed {seed}");
    }
}

#[test]
fn a_mutated_message_is_refused_or_is_the_exact_encoding_of_another() {
    let mut accepted = 0;
    for seed in 0..20_000 {
        let random = &mut SmallRng::seed_from_u64(seed);
        let original = encode(GROUP, &message(random)).joined();
        let mutated = mutate(random, &original);
        if let Ok((group, other)) = decode(mutated.clone()) {
            assert_eq!(encode(group, &other).joined(), mutated, "seed {seed}");
            accepted += 1;
        }
    }
    assert!(accepted > 1_000, "{accepted}");
}

#[test]
fn a_mutated_manifest_is_refused_or_has_another_identity() {
    for seed in 0..5_000 {
        let random = &mut SmallRng::seed_from_u64(seed);
        let manifest = manifest(random);
        assert_eq!(Manifest::decode(manifest.encode()).as_ref(), Ok(&manifest), "seed {seed}");
        let mutated = Manifest::decode(mutate(random, &manifest.encode()));
        assert_ne!(mutated.map(|other| other.id()), Ok(manifest.id()), "seed {seed}");
    }
}

#[test]
fn a_repeated_partition_and_an_index_that_could_overflow_are_refused() {
    let part = Part { partition: PartitionId(1), length: 1, checksum: 1 };
    let repeated = Manifest { lineage: 1, start: sample(5, 1), parts: vec![part; 2] };
    let overflowing = SnapshotMessage::FetchEntries(LogIndex(u64::MAX));
    for message in [SnapshotMessage::Manifest(1, repeated), overflowing] {
        let frame = encode(GROUP, &PeerMessage::Snapshot(1, Box::new(message)));
        assert!(decode(frame.joined().into()).is_err());
    }
}
