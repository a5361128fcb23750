//! The next opening, and whether a shard has lost data. Both are functions of the reports.

use std::fmt;

use super::reports::Reports;
use crate::ids::Time;
use crate::types::cluster::{Opening, Seal, ShardReport};

/// A shard lacks entries that it had committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    pub shard: u16,
    evidence: Evidence,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    Lineage,
    Epoch { its: u64, expected: u64 },
    Watermark { its: u64, released: u64 },
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shard {} has lost committed entries: ", self.shard)?;
        match self.evidence {
            Evidence::Lineage => f.write_str("it has been forced, bootstrapped again, or restored to another time than the others"),
            Evidence::Epoch { its, expected } => {
                write!(f, "its epoch {its} does not lead to epoch {expected} of another shard")
            }
            Evidence::Watermark { its, released } => {
                write!(f, "its watermark is {its}, but the cluster has released up to {released}")
            }
        }
    }
}

/// Why the next epoch cannot be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The seal of this shard is unknown.
    Unsealed(u16),
    Lost(Loss),
}

/// Whether the report comes from the lineage with which its epoch was opened.
pub fn has_listed_lineage(shard: u16, report: &ShardReport, opening: &Opening) -> bool {
    opening.shards.get(usize::from(shard)).is_none_or(|it| it.lineage == report.lineage)
}

/// Whether `opening` was computed from the seal in this report.
fn leads_to(shard: u16, report: &ShardReport, opening: &Opening) -> bool {
    let listed = opening.shards.get(usize::from(shard)).copied();
    report.opening.epoch < opening.epoch && listed.is_some() && report.participant() == listed
}

/// What one shard has lost, judging by the opening of another that is not behind it.
fn loss_against(shard: u16, report: &ShardReport, opening: &Opening) -> Option<Loss> {
    let (its, expected) = (report.opening.epoch, opening.epoch);
    // An unsealed report may be from just before the seal.
    let is_about_to_follow = its + 1 == expected && report.seal.is_none();
    let evidence = match () {
        _ if its > expected || report.opening == *opening => return None,
        _ if leads_to(shard, report, opening) => return None,
        _ if !has_listed_lineage(shard, report, opening) => Evidence::Lineage,
        _ if is_about_to_follow => return None,
        _ => Evidence::Epoch { its, expected },
    };
    Some(Loss { shard, evidence })
}

/// Only a report that is still being repeated counts as evidence.
pub fn find_loss(reports: &Reports, now: Time) -> Option<Loss> {
    let (own, own_shard) = (reports.own()?, reports.own_shard());
    let mut fresh = reports.known().filter(|&(shard, _)| !reports.has_expired(shard, now));
    let is_replaced = |&(shard, it): &(u16, &ShardReport)| {
        it.opening == own.opening && !has_listed_lineage(shard, it, &own.opening)
    };
    // If all shards were restored to one epoch, their seals and releases decide. Forced shards may
    // all have forgotten the same releases.
    let is_forced = |it: &ShardReport| it.incarnations.as_ref().is_some_and(|it| it.is_forced);
    let is_partly_replaced =
        fresh.clone().any(|it| it.1.opening == own.opening && !is_replaced(&it));
    let replaced =
        fresh.clone().find(|it| is_replaced(it) && (is_partly_replaced || is_forced(it.1)));
    replaced.map(|(shard, _)| Loss { shard, evidence: Evidence::Lineage }).or_else(|| {
        fresh.find_map(|(shard, other)| {
            loss_against(shard, other, &own.opening)
                .or_else(|| loss_against(own_shard, own, &other.opening))
        })
    })
}

fn seals(reports: &Reports) -> Result<Vec<(&ShardReport, Seal)>, Obstacle> {
    let sealed = |(shard, report): (u16, Option<_>)| {
        let seal = report.and_then(|it: &ShardReport| it.seal);
        report.zip(seal).ok_or(Obstacle::Unsealed(shard))
    };
    reports.all().map(sealed).collect()
}

fn opening_after(seals: &[(&ShardReport, Seal)], cut: u64) -> Opening {
    let floor = seals.iter().map(|(_, seal)| seal.highest).fold(0, u64::max);
    Opening {
        epoch: 1 + seals.iter().map(|(report, _)| report.opening.epoch).fold(0, u64::max),
        cut: cut.min(floor),
        floor,
        shards: seals.iter().filter_map(|(report, _)| report.participant()).collect(),
    }
}

/// The opening that follows this shard's seal. Every leader computes the same one, or copies it.
pub fn next(reports: &Reports, now: Time) -> Result<Opening, Obstacle> {
    let own_shard = reports.own_shard();
    let own = reports.own().ok_or(Obstacle::Unsealed(own_shard))?;
    if let Some((_, ahead)) = reports.known().find(|(_, it)| leads_to(own_shard, own, &it.opening))
    {
        return Ok(ahead.opening.clone());
    }
    if let Some(loss) = find_loss(reports, now) {
        return Err(Obstacle::Lost(loss));
    }
    // An expired seal would do, but it could hide that its shard has lost data since.
    let is_missing = |&(shard, report): &(u16, Option<&ShardReport>)| {
        reports.has_expired(shard, now) || report.is_none_or(|it| it.opening != own.opening)
    };
    if let Some((shard, _)) = reports.all().find(is_missing) {
        return Err(Obstacle::Unsealed(shard));
    }
    let seals = seals(reports)?;
    let watermarks = (0..).zip(&seals).map(|(shard, (_, seal))| (seal.watermark, shard));
    let (its, shard) = watermarks.min().expect("a cluster has shards");
    let released = seals.iter().map(|(_, seal)| seal.released).fold(0, u64::max);
    if its < released {
        let evidence = Evidence::Watermark { its, released };
        return Err(Obstacle::Lost(Loss { shard, evidence }));
    }
    Ok(opening_after(&seals, its))
}

/// The opening with which an operator accepts a loss. Each shard keeps what it has released.
pub fn accepting_loss(reports: &Reports, now: Time) -> Result<Opening, Obstacle> {
    match reports.all().find(|&(shard, _)| reports.has_expired(shard, now)) {
        Some((shard, _)) => Err(Obstacle::Unsealed(shard)),
        None => Ok(opening_after(&seals(reports)?, 0)),
    }
}
