use crate::replica::host::{AdoptionClaim, Database, Pause};
use crate::replica::snapshot::adoption::Adoption;
use crate::replica::snapshot::catalog::Catalog;

use super::at;

#[test]
fn an_adopting_leader_steps_down_only_after_its_intake_queues_are_drained() {
    let mut database = Database::default();
    database.became_leader();
    let steps_down = |adoption: &mut Adoption| {
        adoption.poll(&database, &Catalog::default(), &Pause::new(100), true, &at(0));
        adoption.claim() == AdoptionClaim::NoLeadership
    };
    let mut adoption = Adoption::by_operator(&at(0));
    assert!(!steps_down(&mut adoption));
    adoption.intakes_drained();
    assert!(steps_down(&mut adoption));
}
