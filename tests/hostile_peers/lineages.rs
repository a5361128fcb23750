//! Lineages, memberships and ballots that can not be.

use mako_raft::ids::ProcessId;
use mako_raft::replica::lineage::{Lineage, Member};
use mako_raft::replica::message::{Ballot, PeerMessage, Standing};

use super::bench::{id, lineage, member, Bench, FORMATION, LIAR, ME, OTHER};

#[test]
fn lineages_that_nobody_can_decide_are_refused_however_they_come() {
    let with = |members: Vec<Member>| Lineage { members, ..lineage() };
    let same_id = with(vec![member(ME), Member { id: member(ME).id, ..member(LIAR) }]);
    let same_process = with(vec![member(ME), Member { id: id(9), ..member(ME) }]);
    let huge_id = with(vec![member(ME), Member { id: id(u64::MAX), ..member(LIAR) }]);
    let last_generation = Lineage { generation: u32::MAX, ..lineage() };
    let history_of_nobody = Lineage { inherited: u64::MAX, ..lineage() };
    let before_the_first = Lineage { ancestors: vec![5], ..lineage() };
    let its_own_parent = Lineage { generation: 2, ancestors: vec![FORMATION], ..lineage() };
    let lies = [
        (before_the_first, "more ancestors than generations before it"),
        (its_own_parent, "its own ancestor"),
        (with(Vec::new()), "without members"),
        (same_id, "a duplicate member id"),
        (same_process, "a duplicate process"),
        (huge_id, "an invalid member id"),
        (last_generation, "an invalid generation"),
        (history_of_nobody, "inherits from no parent"),
    ];
    let ballot = Ballot { round: 1, process: LIAR.0 };
    for (lineage, why) in lies {
        let messages = [
            PeerMessage::Standing(Standing {
                member: Some((lineage.clone(), member(LIAR).id)),
                ..Standing::default()
            }),
            PeerMessage::Welcome(lineage.clone(), member(ME).id),
            PeerMessage::Accept(ballot, lineage.clone()),
            PeerMessage::Promise(ballot, Some((ballot, lineage.clone()))),
        ];
        for message in messages {
            let mut bench = Bench::unformed(false);
            bench.receive(LIAR, message);
            bench.assert_refused(why);
            assert_eq!(bench.role(), "unformed");
        }
    }
}

#[test]
fn a_welcome_under_the_id_of_another_process_is_refused() {
    let mut bench = Bench::unformed(false);
    bench.receive(LIAR, PeerMessage::Welcome(lineage(), member(OTHER).id));
    bench.assert_refused("belongs to another process");
    assert_eq!(bench.role(), "unformed");
}

#[test]
fn ballots_that_nobody_can_pass_are_refused() {
    let last = Ballot { round: u64::MAX, process: LIAR.0 };
    let messages = [
        PeerMessage::Prepare(last),
        PeerMessage::Refused(last),
        PeerMessage::Accept(last, lineage()),
    ];
    for message in messages {
        let mut bench = Bench::unformed(false);
        for process in [LIAR, OTHER] {
            bench.receive(process, PeerMessage::Standing(Standing::default()));
        }
        bench.forget();
        bench.receive(LIAR, message);
        bench.assert_refused("an invalid ballot");
        (0..60).for_each(|_| bench.tick());
        let proposes = |(_, m): &(ProcessId, PeerMessage)| matches!(m, PeerMessage::Prepare(b) if b.round < 100);
        assert!(bench.sent.iter().any(proposes), "it goes on forming: {:?}", bench.sent);
    }
    let mut bench = Bench::unformed(false);
    bench.receive(LIAR, PeerMessage::Prepare(Ballot { round: 1, process: OTHER.0 }));
    bench.assert_refused("a ballot of another process");
}

#[test]
fn a_peer_of_an_unrelated_lineage_is_told_to_the_operator_and_counted_while_it_is_connected() {
    let mut bench = Bench::follower(false, 3);
    assert_eq!(bench.host.replica.status().foreign, 0);
    let theirs = Lineage { id: 99, ..lineage() };
    bench.receive(
        OTHER,
        PeerMessage::Standing(Standing { member: Some((theirs, id(3))), ..Standing::default() }),
    );
    let told = bench
        .host
        .notices
        .iter()
        .any(|(_, text)| text.contains("the lineages are unrelated, so two shards exist"));
    assert!(told && bench.host.replica.status().foreign == 1, "{:?}", bench.host.notices);
    bench.host.replica.peer_down(OTHER);
    assert_eq!(bench.host.replica.status().foreign, 0);
}
