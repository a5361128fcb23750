use crate::ids::PartitionId;
use crate::replica::host::database::Database;
use crate::types::snapshot::DatabaseState::*;
use crate::types::snapshot::OnStepDown::{self, *};
use crate::types::snapshot::{HostKind, HostProfile, Provenance, RefusalKind, SaveAbility};

fn declaring(on_step_down: OnStepDown, can_pause: bool) -> Database {
    let mut database = Database::default();
    database.set_host(HostProfile {
        partitions: vec![PartitionId(0)],
        kind: HostKind::declared(on_step_down, can_pause),
        ..HostProfile::default()
    });
    database
}

fn lead_and_step_down(database: &mut Database, was_paused: bool) {
    database.became_leader();
    database.log_accepted();
    database.lost_leadership(was_paused);
    database.step_down_returned();
}

#[test]
fn the_declaration_decides_the_state_of_a_former_leader() {
    for (declaration, expected) in [
        (Unknown, [Speculative, Diverged, Diverged]),
        (Reload, [Speculative, Diverged, Diverged]),
        (Undo, [Clean, Clean, Diverged]),
        (SavesAsLeader, [Clean, Clean, Clean]),
    ] {
        let mut database = declaring(declaration, false);
        lead_and_step_down(&mut database, false);
        let stepped_down = database.state(false);
        database.log_refused(RefusalKind::NotLeader, false);
        let refused = database.state(false);
        database.log_lost();
        assert_eq!([stepped_down, refused, database.state(false)], expected, "{declaration:?}");
    }
}

#[test]
fn a_pause_keeps_a_database_clean_but_never_cleans_one() {
    let mut database = declaring(Unknown, true);
    lead_and_step_down(&mut database, true);
    assert_eq!((database.state(true), database.state(false)), (Speculative, Clean));

    lead_and_step_down(&mut database, false);
    lead_and_step_down(&mut database, true);
    assert!(database.needs_reload());
    assert_eq!(database.save_ability(false), SaveAbility::Unable);

    database.loaded(Provenance::Clean);
    assert_eq!(database.state(false), Clean);
}

#[test]
fn an_undeclared_follower_that_is_told_not_leader_is_only_speculative() {
    let mut database = declaring(Unknown, false);
    database.log_refused(RefusalKind::NotLeader, false);
    assert_eq!(database.save_ability(false), SaveAbility::LastResort);
    assert!(database.may_load() && !database.is_diverged());

    database.log_refused(RefusalKind::Dropped, false);
    assert_eq!(database.save_ability(false), SaveAbility::Unable);
}

#[test]
fn a_host_without_snapshots_diverges_only_by_a_dropped_or_lost_log() {
    let mut database = Database::default();
    lead_and_step_down(&mut database, false);
    database.log_refused(RefusalKind::Error, false);
    assert_eq!(database.state(false), Speculative);

    database.log_refused(RefusalKind::Dropped, false);
    assert_eq!((database.state(false), database.is_diverged()), (Diverged, true));
}

#[test]
fn only_a_host_that_would_continue_after_a_gap_must_not_execute() {
    type Event = fn(&mut Database);
    let events: [(Event, bool); 5] = [
        (|it| _ = it.log_refused(RefusalKind::Error, true), false),
        (|it| _ = it.log_refused(RefusalKind::Dropped, false), false),
        (|it| _ = it.log_refused(RefusalKind::Dropped, true), true),
        (
            |it| {
                lead_and_step_down(it, false);
                it.log_refused(RefusalKind::Dropped, false);
            },
            true,
        ),
        (Database::log_lost, true),
    ];
    for declaration in [Unknown, Undo, Reload, SavesAsLeader] {
        for (number, (event, is_gap)) in events.into_iter().enumerate() {
            let mut database = declaring(declaration, false);
            event(&mut database);
            let expected = is_gap && declaration != SavesAsLeader;
            assert_eq!(database.must_not_execute(), expected, "{declaration:?}, event {number}");
            database.loaded(Provenance::Candidate);
            assert!(!database.must_not_execute());
        }
    }
}
