//! The format and the rules. `fuzz/src/handshake_machine.rs` checks the state machine.

use super::*;
use crate::ids::{Level, Levels, ProcessId, RunId};

fn identity(me: u16) -> Identity {
    Identity {
        me: ProcessId(me),
        run: RunId(0x77),
        fingerprint: 0xabcd,
        levels: Levels::OURS,
        required: Level::CURRENT,
        claims: Claims { is_current: true, ..Claims::default() },
    }
}

fn levels(min: u16, max: u16) -> Levels {
    Levels { min: Level(min), max: Level(max) }
}

#[test]
fn a_greeting_is_decoded_as_it_was_encoded() {
    let refused = Refused { reason: Refusal::Claimed, holder: Some(RunId(9)) };
    for greeting in [
        Greeting::hello(identity(2), ProcessId(1)),
        Greeting::refusal(identity(2), ProcessId(1), refused),
    ] {
        assert_eq!(Greeting::decode(&greeting.encode()), Ok(greeting));
    }
}

#[test]
fn every_flipped_bit_of_a_greeting_is_noticed() {
    let good = Greeting::hello(identity(2), ProcessId(1)).encode();
    for bit in 0..GREETING_BYTES * 8 {
        let mut bad = good;
        bad[bit / 8] ^= 1 << (bit % 8);
        let expected = if bit < 64 { Refusal::NotAGreeting } else { Refusal::Damaged };
        assert_eq!(Greeting::decode(&bad), Err(expected), "bit {bit}");
    }
}

#[test]
fn each_wrong_hello_is_refused_for_its_own_reason() {
    let hello = Greeting::hello(identity(2), ProcessId(1));
    let ours = identity(1);
    let reason = |hello: Greeting, dialled, known| {
        judge(&hello, ours, dialled, known).err().map(|r| r.reason)
    };
    assert_eq!(reason(hello, None, true), None);
    assert_eq!(reason(hello, None, false), Some(Refusal::UnknownProcess));
    assert_eq!(
        reason(Greeting { version: PROTOCOL_VERSION - 1, ..hello }, None, true),
        Some(Refusal::Version)
    );
    assert_eq!(
        reason(Greeting { fingerprint: 1, ..hello }, None, true),
        Some(Refusal::Fingerprint)
    );
    assert_eq!(
        reason(Greeting { receiver: ProcessId(0), ..hello }, None, true),
        Some(Refusal::WrongReceiver)
    );
    assert_eq!(
        reason(Greeting { sender: ProcessId(0), ..hello }, None, true),
        Some(Refusal::WrongDirection)
    );
    assert_eq!(reason(hello, Some(ProcessId(0)), true), Some(Refusal::WrongReceiver));
}

#[test]
fn a_range_of_levels_that_ends_before_it_begins_is_damage() {
    let hello = Greeting::hello(identity(2), ProcessId(1));
    assert_eq!(
        Greeting::decode(&Greeting { levels: levels(2, 1), ..hello }.encode()),
        Err(Refusal::Damaged)
    );
    assert!(Greeting::decode(&Greeting { levels: levels(2, 2), ..hello }.encode()).is_ok());
}

/// Each case has the supported levels and the shard's level of both sides, and the remedy.
#[test]
fn a_process_without_the_shards_level_is_refused_by_either_side() {
    type Side = (Levels, u16);
    let cases: [(Side, Side, Option<&str>); 7] = [
        ((levels(0, 11), 11), (levels(0, 11), 0), None),
        ((levels(0, 11), 11), (levels(0, 10), 0), Some("remove raft.level_max from it,")),
        ((levels(0, 12), 12), (levels(0, 11), 11), Some("upgrade it,")),
        ((levels(0, 11), 11), (levels(0, 12), 12), Some("upgrade this process,")),
        ((levels(0, 13), 11), (levels(0, 13), 12), None),
        ((levels(0, 11), 11), (levels(12, 13), 12), Some("it is too new")),
        ((levels(12, 13), 12), (levels(0, 12), 11), Some("this process is too new")),
    ];
    for ((our_levels, our), (their_levels, their), remedy) in cases {
        let ours = Identity { levels: our_levels, required: Level(our), ..identity(1) };
        let theirs = Identity { levels: their_levels, required: Level(their), ..identity(2) };
        let hello = Greeting::hello(theirs, ours.me);
        let refused = judge(&hello, ours, None, true).err();
        assert_eq!(refused.map(|refused| refused.reason), remedy.map(|_| Refusal::Version));
        let Some((refused, remedy)) = refused.zip(remedy) else { continue };
        let line = explain_refusing(refused, ours, Some(&hello), 300);
        let both = [our_levels.to_string(), their_levels.to_string()];
        assert!(both.iter().all(|levels| line.contains(levels)) && line.contains(remedy), "{line}");
    }
}

/// 0.6.0 offers the same levels as 0.7.0, and sets only one of the two bits.
#[test]
fn a_release_before_0_7_0_is_refused_with_the_step_that_it_needs() {
    let mut bytes = Greeting::hello(identity(2), ProcessId(1)).encode();
    bytes[11] &= !64;
    let checksum = crate::types::checksum::crc32c(&bytes[..44]);
    bytes[44..].copy_from_slice(&checksum.to_le_bytes());
    let hello = Greeting::decode(&bytes).unwrap();
    let refused = judge(&hello, identity(1), None, true).unwrap_err();
    assert!(explain_refusing(refused, identity(1), Some(&hello), 300).contains("to 0.7.0"));
}

#[test]
fn a_forgotten_moved_from_on_a_replica_of_0_7_0_does_not_keep_it_out() {
    let ours = identity(1);
    let hello = |fingerprint, holder| Greeting {
        fingerprint,
        holder,
        ..Greeting::hello(identity(2), ours.me)
    };
    assert!(judge(&hello(0xa, ours.fingerprint), ours, None, true).is_ok());
    assert!(judge(&hello(ours.fingerprint, 0xb), ours, None, true).is_err());
}

#[test]
fn both_sides_of_a_refused_fingerprint_read_both_values() {
    let (ours, theirs) = (identity(1), Identity { fingerprint: 0xfeed, ..identity(2) });
    let here = explain_refusing(
        Refusal::Fingerprint.into(),
        ours,
        Some(&Greeting::hello(theirs, ours.me)),
        300,
    );
    let there = explain_refused(Refusal::Fingerprint, theirs, &Greeting::hello(ours, theirs.me));
    for line in [here, there] {
        assert!(line.contains("000000000000abcd") && line.contains("000000000000feed"), "{line}");
    }
}
