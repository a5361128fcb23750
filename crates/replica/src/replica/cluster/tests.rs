use super::gathering;
use super::opening::{self, Obstacle};
use super::reports::Reports;
use crate::ids::Time;
use crate::types::cluster::{Opening, Seal, ShardMember, ShardReport};

const NOW: Time = Time(5_000_000);

/// Shard 0 is this one.
fn reports(all: &[ShardReport]) -> Reports {
    let mut reports = Reports::new(0, all.len() as u16);
    *reports.own_mut(NOW) = all[0].clone();
    for (shard, report) in (0..).zip(all) {
        reports.receive(shard, report.clone(), NOW);
    }
    reports
}

fn next(all: &[ShardReport]) -> Result<Opening, Obstacle> {
    opening::next(&reports(all), NOW)
}

fn sealed(
    lineage: u64,
    opening: &Opening,
    [watermark, highest, released]: [u64; 3],
) -> ShardReport {
    let seal = Some(Seal { watermark, highest, released });
    ShardReport { lineage, opening: opening.clone(), seal, ..ShardReport::default() }
}

fn loaded(lineage: u64) -> ShardReport {
    sealed(lineage, &Opening::default(), [Seal::PLANNED, 5, 5])
}

/// Of the lineages 1 and 2.
fn first() -> Opening {
    next(&[loaded(1), loaded(2)]).unwrap()
}

fn lost_shard(all: &[ShardReport]) -> Option<u16> {
    let Err(Obstacle::Lost(loss)) = next(all) else { return None };
    Some(loss.shard)
}

#[test]
fn the_cut_is_the_lowest_watermark_and_the_floor_the_highest_timestamp() {
    let own = sealed(1, &first(), [Seal::PLANNED, 30, 8]);
    for (watermark, cut) in [(12, 12), (Seal::PLANNED, 30)] {
        let opening = next(&[own.clone(), sealed(2, &first(), [watermark, 20, 7])]).unwrap();
        assert_eq!((opening.epoch, opening.cut, opening.floor), (2, cut, 30));
    }
    let running = ShardReport { seal: None, ..sealed(2, &first(), [0; 3]) };
    assert_eq!(next(&[own.clone(), running]), Err(Obstacle::Unsealed(1)));
    assert_eq!(next(&[own, loaded(2)]), Err(Obstacle::Unsealed(1)), "it is one epoch behind");
}

#[test]
fn a_shard_follows_only_an_opening_that_was_computed_from_its_seal() {
    let ahead = ShardReport { lineage: 2, opening: first(), ..ShardReport::default() };
    assert_eq!(next(&[loaded(1), ahead.clone()]), Ok(first()));
    let other_seal = sealed(1, &Opening::default(), [Seal::PLANNED, 4, 4]);
    for own in [loaded(9), other_seal] {
        assert_eq!(lost_shard(&[own, ahead.clone()]), Some(0));
    }
}

#[test]
fn lost_data_halts_the_cluster_unless_every_shard_was_restored_to_one_cut() {
    let shard = |lineage, numbers| sealed(lineage, &first(), numbers);
    assert_eq!(lost_shard(&[shard(1, [9, 9, 8]), shard(2, [7, 9, 5])]), Some(1));
    assert_eq!(lost_shard(&[shard(1, [9, 9, 5]), shard(8, [9, 9, 5])]), Some(1));
    assert_eq!(lost_shard(&[shard(1, [9, 9, 5]), loaded(8)]), Some(1));
    assert_eq!(lost_shard(&[shard(7, [5, 5, 5]), shard(8, [9, 9, 8])]), Some(0));
    let restored = next(&[shard(7, [5, 5, 5]), shard(8, [5, 5, 5])]).unwrap();
    assert_eq!(restored.shards.iter().map(|it| it.lineage).collect::<Vec<_>>(), [7, 8]);
}

#[test]
fn the_other_shards_follow_an_accepted_loss() {
    let mut all = [loaded(8), sealed(2, &first(), [9, 11, 8])];
    let accepted = opening::accepting_loss(&reports(&[all[1].clone(), all[0].clone()]), NOW);
    assert_eq!(accepted.map(|it| (it.epoch, it.cut, it.floor)), Ok((2, 0, 11)));
    all[1].opening = opening::accepting_loss(&reports(&all), NOW).unwrap();
    assert_eq!(next(&all), Ok(all[1].opening.clone()));
}

#[test]
fn a_stale_report_replaces_only_one_that_has_expired() {
    let at = |term| ShardReport { term, ..loaded(2) };
    let mut reports = reports(&[loaded(1), at(5)]);
    assert!(!reports.receive(1, at(4), NOW.plus_millis(999)));
    assert!(reports.receive(1, at(4), NOW.plus_millis(1_000)));
    assert!(!reports.receive(0, at(9), NOW) && !reports.receive(2, at(9), NOW));
}

#[test]
fn leaders_that_are_apart_gather_in_the_first_region_that_every_shard_has() {
    let shard = |leader, regions: &str| ShardReport {
        leader: ShardMember::new(leader, "", 0),
        regions: regions.chars().map(String::from).collect(),
        ..ShardReport::default()
    };
    for (leader, regions, target) in [("c", "bc", Some("b")), ("a", "abc", None), ("d", "d", None)]
    {
        let reports = reports(&[shard("a", "abc"), shard(leader, regions)]);
        assert_eq!(gathering::common_region(&reports), target);
    }
}
