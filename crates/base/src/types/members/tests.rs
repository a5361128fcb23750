use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use rand::{rngs::SmallRng, Rng, SeedableRng};

use super::*;
use crate::ids::ProcessId;
use crate::types::reader::Reader;
use crate::types::samples::{add, at, remove, seed};

#[test]
fn ids_neither_shift_nor_return() {
    let leaving = remove("p1").apply(&seed(3)).unwrap();
    assert!(!remove("p1").is_done(&leaving));
    let table = add("p1", 7001).apply(&leaving.without(ProcessId(1))).unwrap();
    let ids = |name| {
        let member = table.named(name).unwrap();
        (member.id.0, member.sites.iter().map(|site| site.id.0).collect::<Vec<_>>())
    };
    assert_eq!(
        [ids("p0"), ids("p2"), ids("p1")],
        [(0, vec![0, 3]), (2, vec![2, 5]), (3, vec![6, 7])]
    );
    assert_eq!(table.layout(), seed(3).layout());
}

#[test]
fn an_invalid_change_is_refused_with_its_reason() {
    let leaving = remove("p1").apply(&seed(2)).unwrap();
    for (change, reason) in [
        (add("p0", 1), "already a member"),
        (add("p9", 7000), "is the address of p0"),
        (add("../p9", 1), "cannot name a process"),
        (add("s01", 1), "a site of p0"),
        (add("p9", 0), "a port must be"),
        (add(&"p".repeat(256), 1), "1 to 255 bytes"),
        (add("p1", 1), "is being removed"),
        (MemberChange::Update("p9".into(), at(1)), "no member p9"),
        (remove("p0"), "the last voter"),
    ] {
        let error = change.apply(&leaving).unwrap_err();
        assert!(error.contains(reason), "{change}: {error}");
    }
}

#[test]
fn the_original_layout_is_remembered_after_any_number_of_changes() {
    let update = |table, port| MemberChange::Update("p0".into(), at(port)).apply(&table).unwrap();
    let table = (1..400).fold(seed(3), update);
    assert!(table.has_had(seed(3).layout()) && !table.has_had(seed(2).layout()));
    assert_eq!(table.earlier_layouts.len(), 256);
}

#[test]
fn a_later_epoch_outranks_more_changes() {
    let one = add("p3", 1).apply(&seed(3)).unwrap();
    let two = add("p4", 2).apply(&one).unwrap();
    assert!(two.supersedes(&one) && !one.supersedes(&two) && !one.supersedes(&one));
    assert!(one.next_epoch().supersedes(&two));
    let rival = add("p3", 2).apply(&seed(3)).unwrap();
    assert_ne!(rival.supersedes(&one), one.supersedes(&rival));
}

#[test]
fn the_text_form_survives_wrapping_and_detects_any_changed_digit() {
    let table = add("learner", 1).apply(&seed(3)).unwrap();
    let text = table.to_text();
    assert_eq!(MemberTable::from_text(&text.replace('0', "\r\n  0").to_uppercase()), Ok(table));
    for at in 0..text.len() {
        let other = if &text[at..=at] == "0" { "1" } else { "0" };
        assert!(MemberTable::from_text(&[&text[..at], other, &text[at + 1..]].concat()).is_err());
        assert!(MemberTable::from_text(&text[..at]).is_err());
    }
}

#[test]
fn messages_round_trip_and_mutations_never_panic() {
    let request = |change| MemberMessage::Request(MemberRequest { id: 7, change });
    let mut random = SmallRng::seed_from_u64(1);
    for message in [
        MemberMessage::Table(Some(5), Arc::new(remove("p1").apply(&seed(3)).unwrap())),
        MemberMessage::Table(None, Arc::new(seed(1))),
        request(add("p3", 1)),
        request(MemberChange::Update("p1".into(), at(2))),
        request(remove("p1")),
        MemberMessage::Answer(7, Verdict::Done),
        MemberMessage::Answer(7, Verdict::Pending("a leader".into())),
        MemberMessage::Answer(7, Verdict::Refused("no".into())),
    ] {
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes);
        let decode =
            |bytes: &[u8]| MemberMessage::decode(&mut Reader::new(Bytes::copy_from_slice(bytes)));
        assert_eq!(decode(&bytes), Ok(message));
        for _ in 0..2_000 {
            let mut mutated = bytes.to_vec();
            mutated[random.gen_range(0..bytes.len())] = random.r#gen();
            if let Ok(MemberMessage::Table(_, table)) = decode(&mutated) {
                let _ = add("p9", 9).apply(&table);
            }
        }
    }
}
