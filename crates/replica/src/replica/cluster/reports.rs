//! The latest report of each shard, and when this one sends its own.

use crate::ids::Time;
use crate::types::cluster::{BackupStage, ShardReport};

/// A report whose timestamps have changed waits this long after the last one.
const CHANGED_MS: u64 = 4;
const UNCHANGED_MS: u64 = 50;
/// A report that has not been repeated for this long gives way to that of any other incarnation, so
/// that a shard which has lost data is judged although its term is lower.
const EXPIRY_MS: u64 = 1_000;

/// This shard's report is among them once its leader has applied the entries of earlier terms.
#[derive(Debug)]
pub struct Reports {
    shard: usize,
    latest: Vec<Option<(ShardReport, Time)>>,
    sent: Option<(ShardReport, Time)>,
    /// When this leader made its first report.
    began_at: Option<Time>,
}

impl Reports {
    pub fn new(shard: u16, shards: u16) -> Self {
        Self { shard: shard.into(), latest: vec![None; shards.into()], sent: None, began_at: None }
    }

    pub fn clear(&mut self) {
        self.latest.fill(None);
        (self.sent, self.began_at) = (None, None);
    }

    /// Returns whether the report has news.
    pub fn receive(&mut self, shard: u16, report: ShardReport, now: Time) -> bool {
        let is_other = usize::from(shard) != self.shard;
        let Some(slot) = self.latest.get_mut(usize::from(shard)).filter(|_| is_other) else {
            return false;
        };
        let is_outdated = slot.as_ref().is_some_and(|(known, at)| {
            let is_later = (report.term, report.number) > (known.term, known.number);
            let is_same_sender =
                known.incarnation() != 0 && known.incarnation() == report.incarnation();
            match report.lineage == known.lineage {
                true if is_later || is_same_sender => !is_later,
                _ => now.millis_since(*at) < EXPIRY_MS,
            }
        });
        let has_news = slot.as_ref().is_none_or(|(known, _)| differs(known, &report));
        if !is_outdated {
            *slot = Some((report, now));
        }
        has_news && !is_outdated
    }

    pub fn own_shard(&self) -> u16 {
        self.shard as u16
    }

    pub fn own(&self) -> Option<&ShardReport> {
        self.latest[self.shard].as_ref().map(|(report, _)| report)
    }

    pub fn own_mut(&mut self, now: Time) -> &mut ShardReport {
        let (report, at) = self.latest[self.shard].get_or_insert_default();
        *at = now;
        self.began_at.get_or_insert(now);
        report
    }

    /// Every shard, with its report if there is one.
    pub fn all(&self) -> impl Iterator<Item = (u16, Option<&ShardReport>)> + Clone {
        (0..).zip(&self.latest).map(|(shard, it)| (shard, it.as_ref().map(|(report, _)| report)))
    }

    pub fn known(&self) -> impl Iterator<Item = (u16, &ShardReport)> + Clone {
        self.all().filter_map(|(shard, report)| Some((shard, report?)))
    }

    /// Whether the shard has no report, or none from the last `ms`.
    pub fn is_silent(&self, shard: u16, ms: u64, now: Time) -> bool {
        let latest = self.latest[usize::from(shard)].as_ref();
        latest.is_none_or(|(_, at)| now.millis_since(*at) >= ms)
    }

    /// The same for another shard, once this leader has listened for that long.
    pub fn is_unheard(&self, shard: u16, ms: u64, now: Time) -> bool {
        let has_listened = self.began_at.is_some_and(|at| now.millis_since(at) >= ms);
        has_listened && shard != self.own_shard() && self.is_silent(shard, ms, now)
    }

    /// The report may not describe the shard any more.
    pub fn has_expired(&self, shard: u16, now: Time) -> bool {
        self.is_silent(shard, EXPIRY_MS, now)
    }

    /// When the own report should be sent next.
    pub fn due(&self) -> Option<Time> {
        let (own, Some((sent, at))) = (self.own()?, &self.sent) else { return Some(Time(0)) };
        Some(match () {
            _ if is_urgent(sent, own) => Time(0),
            _ if differs(sent, own) => at.plus_millis(CHANGED_MS),
            _ => at.plus_millis(UNCHANGED_MS),
        })
    }

    pub fn take_due(&mut self, now: Time) -> Option<ShardReport> {
        self.due().filter(|&due| due <= now)?;
        let own = self.own_mut(now);
        own.number += 1;
        let report = own.clone();
        self.sent = Some((report.clone(), now));
        Some(report)
    }
}

/// A change of epoch waits for it.
fn is_urgent(old: &ShardReport, new: &ShardReport) -> bool {
    (old.term, old.opening.epoch, old.seal, old.executes, &old.requested_region)
        != (new.term, new.opening.epoch, new.seal, new.executes, &new.requested_region)
        || old.backup != new.backup && new.backup == BackupStage::Cancelled
}

fn differs(old: &ShardReport, new: &ShardReport) -> bool {
    is_urgent(old, new)
        || (old.watermark, old.clock, &old.regions, old.backup)
            != (new.watermark, new.clock, &new.regions, new.backup)
}
