use crate::ids::{LogIndex, Term};
use crate::replica::snapshot::candidate::CandidateHold;
use crate::replica::snapshot::context::{Actions, View};
use crate::types::snapshot::SnapshotId;

use super::{at, drain, FIRST};

const ID: SnapshotId = SnapshotId { index: LogIndex(90), digest: 7 };

/// A follower that has applied the entry with this term and index.
fn applied(ms: u64, term: u64, index: u64) -> View {
    View { me: FIRST, applied_term: Term(term), applied: LogIndex(index), ..at(ms) }
}

/// Polls without an adopter. Returns the number of questions, and whether the candidate is released.
fn poll(hold: &mut CandidateHold, view: View) -> (usize, bool) {
    let mut out = Actions::default();
    hold.poll(Some(ID), None, &view, &mut out);
    assert!(!hold.supports(ID));
    (drain(&mut out).len(), hold.has_released(ID))
}

#[test]
fn time_alone_never_releases_a_candidate() {
    let mut hold = CandidateHold::default();
    let polls = [0, 1, 3_600_000].map(|ms| poll(&mut hold, applied(ms, 2, 100)));
    assert_eq!(polls, [(1, false), (0, false), (1, false)]);
}

#[test]
fn a_candidate_is_released_once_the_end_of_the_leaders_log_is_decided() {
    // An entry of an earlier term may be followed by that term's adoption.
    for (term, index, is_released) in
        [(2, 104, false), (1, 105, false), (2, 105, true), (3, 103, true)]
    {
        let mut hold = CandidateHold::default();
        poll(&mut hold, applied(0, 1, 100));
        hold.confirmed(1, (Term(2), LogIndex(105)));
        assert_eq!(poll(&mut hold, applied(1, term, index)), (0, is_released), "{term}, {index}");
    }
}

#[test]
fn an_answer_from_before_the_adopter_returned_does_not_count() {
    let mut hold = CandidateHold::default();
    poll(&mut hold, applied(0, 2, 100));
    hold.poll(Some(ID), Some(ID), &applied(1, 2, 100), &mut Actions::default());
    assert!(hold.supports(ID));
    poll(&mut hold, applied(2, 2, 100));
    hold.confirmed(1, (Term(2), LogIndex(100)));
    assert_eq!(poll(&mut hold, applied(3, 2, 100)), (0, false));
}

#[test]
fn a_released_candidate_is_supported_again_unless_its_replacement_has_begun() {
    for is_replaced in [false, true] {
        let mut hold = CandidateHold::default();
        poll(&mut hold, applied(0, 2, 100));
        hold.confirmed(1, (Term(2), LogIndex(100)));
        assert_eq!(poll(&mut hold, applied(1, 2, 100)), (0, true));
        if is_replaced {
            hold.note_replacement();
        }
        hold.poll(Some(ID), Some(ID), &applied(2, 2, 100), &mut Actions::default());
        assert_eq!((hold.supports(ID), hold.has_released(ID)), (!is_replaced, is_replaced));
    }
}
