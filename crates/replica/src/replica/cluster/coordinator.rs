//! Takes the leader of one shard through an epoch: it opens, runs, releases and ends.

use super::gathering;
use super::interruptions::Interruptions;
use super::links::ShardLinks;
use super::opening::{self, has_listed_lineage, Obstacle};
use super::reports::Reports;
use crate::ids::{LogIndex, RunId, Term, Time};
use crate::replica::log_start::Timestamps;
use crate::types::cluster::{
    BackupStage, ClusterEntry, ClusterEpoch, ClusterState, ClusterStatus, Incarnations, Place,
    RunningEpoch, Seal, ShardMember, ShardReport, HEARTBEAT_MS,
};

/// Releases are at least this far apart.
const RELEASE_MS: u64 = 5;
/// After a failure, the cluster serves for this long before its leaders move.
const SERVE_FIRST_MS: u64 = 1_000;
/// A shard that has held the cluster watermark for this long is named in the status.
const STALLED_MS: u64 = 2_000;

const AFTER_LOSS: &str = "Restore all shards from a backup of the cluster, or run `mako-raft \
                          accept-loss`, after which transactions may be partial";

/// A read-only view of the replica.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub now: Time,
    pub committed: &'a Timestamps,
    pub applied: LogIndex,
    /// Present while this member is the Raft leader and has applied the entries of earlier terms.
    pub leading: Option<(u64, Term)>,
    /// The lineages that this one was forced from.
    pub ancestors: &'a [u64],
    pub links: &'a ShardLinks,
    /// This leader hands over because it has no link to the leader of that shard.
    pub cut_off_from: Option<u16>,
    pub is_announced: bool,
    /// The host has stopped in an orderly way, and all its logs are proposed.
    pub has_stopped: bool,
    /// The highest timestamp that is committed, or has been accepted here.
    pub highest: u64,
    /// A shard that has not reported for this long ends the epoch.
    pub silence_ms: u64,
}

/// What the host should do.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Every shard executes this epoch, so the host may start.
    Start(RunningEpoch),
    /// End the epoch with an ordinary seal, for this reason.
    Interrupt(String),
    /// The host may acknowledge up to this timestamp.
    Acknowledge(u64),
}

#[derive(Debug, Default)]
enum Stage {
    /// This replica has opened no epoch that is still running.
    #[default]
    Outside,
    /// It has proposed the opening at this index.
    Opened(LogIndex),
    Running(Running),
    /// The host is announced, and must step down.
    Ended,
}

#[derive(Debug)]
struct Running {
    since: Time,
    /// By shard.
    leaders: Vec<Partner>,
    /// The cluster watermark, and when it last rose or had nothing to pass.
    watermark: (u64, Time),
    /// The values of the last release, and when it was proposed.
    released: u64,
    promised: u64,
    released_at: Time,
    backup: BackupStage,
}

/// A leader as it was when the epoch began. The epoch belongs to this incarnation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Partner {
    name: String,
    incarnation: u32,
    term: u64,
}

impl Partner {
    fn of(report: &ShardReport) -> Self {
        let name = report.leader.name.clone();
        Self { name, incarnation: report.incarnation(), term: report.term }
    }

    /// A lower term gives an old copy away too.
    fn has_sent(&self, report: &ShardReport) -> bool {
        (&self.name, self.incarnation) == (&report.leader.name, report.incarnation())
            && report.term >= self.term
    }
}

/// Exists if the replica has a cluster file.
#[derive(Debug)]
pub struct Cluster {
    place: Place,
    incarnation: u32,
    accepts_channels: bool,
    /// The host's database has more than an initial load.
    has_transactions: bool,
    /// The host finds its data even if the number of shards has changed.
    can_grow: bool,
    reports: Reports,
    stage: Stage,
    /// The host or an operator has asked for a planned end of this leadership's epoch.
    is_end_requested: bool,
    /// Since when this leader could have opened the next epoch.
    can_open_since: Option<Time>,
    /// The epoch of the last backup that another shard has cancelled.
    cancelled_backup: Option<u64>,
    interruptions: Interruptions,
}

impl Cluster {
    pub fn new(place: Place, run: RunId) -> Self {
        Self {
            incarnation: run.tag(),
            accepts_channels: false,
            has_transactions: false,
            can_grow: false,
            reports: Reports::new(place.shard, place.shards),
            place,
            stage: Stage::Outside,
            is_end_requested: false,
            can_open_since: None,
            cancelled_backup: None,
            interruptions: Interruptions::default(),
        }
    }

    pub fn place(&self) -> &Place {
        &self.place
    }

    pub fn has_transactions(&self) -> bool {
        self.has_transactions
    }

    /// The former number of shards, if `epoch` has more and the host cannot accept that.
    pub fn refuses_growth(&self, epoch: &ClusterEpoch) -> Option<usize> {
        if self.can_grow {
            None
        } else {
            epoch.opening.grown_from()
        }
    }

    // Events.

    pub fn allow_growth(&mut self) {
        self.can_grow = true;
    }

    pub fn note_transactions(&mut self) {
        self.has_transactions = true;
    }

    pub fn set_accepts_channels(&mut self, accepts: bool) {
        self.accepts_channels = accepts;
    }

    /// Returns whether the report has news.
    pub fn receive(&mut self, shard: u16, report: ShardReport, now: Time) -> bool {
        if report.backup == BackupStage::Cancelled {
            self.cancelled_backup = Some(report.opening.epoch + 1);
        }
        self.reports.receive(shard, report, now)
    }

    /// This replica neither leads nor executes, and gets no more reports.
    pub fn follow(&mut self) {
        self.reports.clear();
        self.leave_epoch();
    }

    /// The host has stepped down, or was never announced in the epoch that this replica opened.
    pub fn leave_epoch(&mut self) {
        (self.stage, self.is_end_requested, self.can_open_since) = (Stage::Outside, false, None);
    }

    /// An announced host must step down first.
    pub fn end_epoch(&mut self, view: &View) {
        if view.is_announced {
            self.stage = Stage::Ended;
        } else {
            self.leave_epoch();
        }
    }

    pub fn request_end(&mut self) {
        self.is_end_requested = true;
    }

    pub fn advance_backup(&mut self, stage: BackupStage) {
        if let Stage::Running(running) = &mut self.stage {
            running.backup = running.backup.max(stage);
        }
    }

    pub fn cancelled_backup(&self) -> Option<u64> {
        self.cancelled_backup
    }

    pub fn backup(&self) -> BackupStage {
        let Stage::Running(running) = &self.stage else { return BackupStage::Unrequested };
        running.backup
    }

    /// `regions` names the voters that could lead, and `request` the one that an operator wants.
    pub fn set_members(
        &mut self,
        leader: ShardMember,
        regions: Vec<String>,
        request: Option<String>,
        view: &View,
    ) {
        self.update_report(view);
        let own = self.reports.own_mut(view.now);
        (own.leader, own.regions, own.requested_region) = (leader, regions, request);
    }

    pub fn has_report(&self) -> bool {
        self.reports.own().is_some()
    }

    pub fn opened(&mut self, index: LogIndex) {
        (self.stage, self.can_open_since) = (Stage::Opened(index), None);
    }

    // Questions of the host's components.

    pub fn has_ended(&self) -> bool {
        matches!(self.stage, Stage::Ended)
    }

    /// The host may be announced once this entry has been delivered.
    pub fn opening_index(&self) -> Option<LogIndex> {
        let Stage::Opened(index) = self.stage else { return None };
        Some(index)
    }

    /// The host should stop for a planned seal, because of a request or of another shard's seal.
    pub fn wants_planned_end(&self) -> bool {
        let is_in_epoch = matches!(self.stage, Stage::Opened(_) | Stage::Running(_));
        let has_sealed = |own: &ShardReport| {
            self.reports.known().any(|(_, it)| it.seal.is_some() && it.opening == own.opening)
        };
        self.is_end_requested
            || is_in_epoch && self.reports.own().is_some_and(|it| it.executes && has_sealed(it))
    }

    /// The fastest clock of all shards.
    pub fn clock(&self) -> u64 {
        self.reports.known().map(|(_, it)| it.clock).fold(0, u64::max)
    }

    /// The epoch runs, and the reports of that shard arrive.
    pub fn runs_with(&self, shard: u16, now: Time) -> bool {
        matches!(self.stage, Stage::Running(_)) && !self.reports.has_expired(shard, now)
    }

    /// Another shard still executes this shard's epoch, so its host may call this one.
    pub fn has_caller(&self, now: Time) -> bool {
        let Some(own) = self.reports.own() else { return false };
        let others = (0..self.place.shards).filter(|&shard| shard != self.place.shard);
        others
            .filter_map(|shard| self.fresh_report(shard, now))
            .any(|it| it.executes && it.opening == own.opening)
    }

    pub fn last_report(&self, shard: u16) -> Option<&ShardReport> {
        self.reports.known().find(|&(it, _)| it == shard).map(|(_, report)| report)
    }

    /// The report of another shard, if it is still being repeated.
    pub fn fresh_report(&self, shard: u16, now: Time) -> Option<&ShardReport> {
        self.last_report(shard).filter(|_| !self.reports.has_expired(shard, now))
    }

    /// The incarnations of all leaders, while this one executes `epoch`.
    pub fn incarnations(&self, epoch: u64) -> Option<Vec<u32>> {
        let Stage::Running(running) = &self.stage else { return None };
        let incarnations = running.leaders.iter().map(|it| it.incarnation);
        (self.reports.own()?.opening.epoch == epoch).then(|| incarnations.collect())
    }

    /// An operator has asked this shard or another to move the leaders to `region`.
    pub fn is_requested(&self, region: &str) -> bool {
        gathering::requests(&self.reports).any(|it| it == region)
    }

    /// The cluster runs in a requested region. That also ends the requests for other regions.
    pub fn has_fulfilled_request(&self) -> bool {
        matches!(self.stage, Stage::Running(_))
            && gathering::requests(&self.reports).any(|it| gathering::are_all_in(&self.reports, it))
    }

    /// The region to which this leader should move now.
    pub fn target_region(&self, now: Time) -> Option<&str> {
        let own = self.reports.own()?;
        let may_gather = match &self.stage {
            Stage::Running(running) => now.millis_since(running.since) >= SERVE_FIRST_MS,
            // All leaders move during the same planned stop.
            Stage::Outside | Stage::Ended if own.seal.is_none_or(Seal::is_planned) => true,
            Stage::Outside if gathering::misses_a_shard(&self.reports, now) => false,
            Stage::Outside | Stage::Ended | Stage::Opened(_) => return None,
        };
        let common = || gathering::common_region(&self.reports).filter(|_| may_gather);
        gathering::requested(&self.reports, now).or_else(common).filter(|&it| it != own.leader.name)
    }

    // Each turn.

    fn update_report(&mut self, view: &View) {
        let (cluster, is_ended, backup) =
            (view.committed.cluster(), self.has_ended(), self.backup());
        let own = self.reports.own_mut(view.now);
        own.backup = backup;
        if let Some((lineage, term)) = view.leading {
            (own.lineage, own.term) = (lineage, term.0);
        }
        if let Some(cluster) = cluster {
            if own.opening != cluster.opening {
                own.opening = cluster.opening.clone();
            }
            (own.seal, own.watermark) = (cluster.seal, view.committed.watermark());
        }
        own.clock = view.highest;
        own.executes =
            view.is_announced && !is_ended && cluster.is_some_and(|it| it.seal.is_none());
        let listed = own.opening.shards.get(usize::from(self.place.shard));
        let is_forced = listed.is_some_and(|it| view.ancestors.contains(&it.lineage));
        let incarnations = own.incarnations.get_or_insert_with(Incarnations::default);
        (incarnations.own, incarnations.is_forced) = (self.incarnation, is_forced);
        incarnations.accepts_channels = self.accepts_channels;
        incarnations.partners.clear();
        if let Stage::Running(running) = &self.stage {
            incarnations.partners.extend(running.leaders.iter().map(|it| it.incarnation));
        }
    }

    /// Call this only once there is an own report.
    pub fn poll(&mut self, view: &View) -> Option<Action> {
        self.update_report(view);
        self.interruptions.observe(&self.reports);
        let epoch = view.committed.cluster()?;
        let interruption = match self.stage {
            Stage::Opened(index) if view.applied >= index => self.reason_not_to_start(view),
            Stage::Running(ref running) => self.reason_to_end(running, view),
            Stage::Outside | Stage::Opened(_) | Stage::Ended => return None,
        };
        let cut_off = || Some(format!("shard {} cannot be reached from here", view.cut_off_from?));
        if let Some(reason) = interruption.or_else(cut_off) {
            self.interruptions.leader_interrupts();
            return Some(Action::Interrupt(reason));
        }
        let in_epoch = |(shard, report): (u16, Option<_>)| {
            report.filter(|it: &&ShardReport| is_in_epoch(shard, it, epoch))
        };
        if let Stage::Running(running) = &mut self.stage {
            let backups = || self.reports.all().map(|it| Some(in_epoch(it)?.backup));
            if backups().max() > Some(Some(BackupStage::Unrequested)) {
                running.backup = running.backup.max(BackupStage::Preparing);
                self.is_end_requested |= backups().all(|it| it == Some(BackupStage::Ready));
            }
            let watermarks = self.reports.all().map(|it| Some(in_epoch(it)?.watermark));
            let (watermark, known) = (watermarks.min().flatten()?, running.watermark.0);
            if watermark > known || known >= view.highest {
                running.watermark = (watermark.max(known), view.now);
            }
            return (watermark > known).then_some(Action::Acknowledge(watermark));
        }
        let executor = |it| in_epoch(it).filter(|it| it.executes);
        let executors: Vec<_> = self.reports.all().map(executor).collect::<Option<_>>()?;
        let leaders = executors.iter().map(|it| it.leader.clone()).collect();
        let has_channels = executors.iter().map(|it| it.accepts_channels()).collect();
        let partners: Vec<_> = executors.into_iter().map(Partner::of).collect();
        self.interruptions.epoch_started(epoch.opening.epoch, &partners, view.now);
        self.stage = Stage::Running(Running {
            since: view.now,
            leaders: partners,
            watermark: (epoch.released, view.now),
            released: epoch.released,
            promised: 0,
            released_at: Time(0),
            backup: BackupStage::Unrequested,
        });
        Some(Action::Start(RunningEpoch::new(epoch.opening.epoch, leaders, has_channels)))
    }

    /// An announced host answers a planned seal with one of its own, because other shards may have
    /// started. They cannot have started while it is not announced.
    fn reason_not_to_start(&self, view: &View) -> Option<String> {
        let own = self.reports.own()?;
        if let Some(loss) = opening::find_loss(&self.reports, view.now) {
            return Some(loss.to_string());
        }
        let has_ended = |(_, it): &(u16, &ShardReport)| {
            let is_final = |seal: Seal| !seal.is_planned() || !view.is_announced;
            it.opening.epoch > own.opening.epoch
                || it.opening == own.opening && it.seal.is_some_and(is_final)
        };
        let ended = self.reports.known().find(has_ended);
        ended.map(|(shard, _)| format!("shard {shard} has ended it")).or_else(|| self.predecessor())
    }

    /// Another incarnation of this shard's leader has executed this epoch already, so the shard has
    /// returned from old copies. Its seal then lies below the releases of the others.
    fn predecessor(&self) -> Option<String> {
        let own = self.reports.own()?;
        let names_another = |(_, report): &(u16, &ShardReport)| {
            let partners = report.incarnations.as_ref().map_or(&[][..], |it| &it.partners);
            let partner = partners.get(usize::from(self.place.shard));
            report.opening == own.opening
                && partner.is_some_and(|&it| it != 0 && it != self.incarnation)
        };
        let (shard, _) = self.reports.known().find(names_another)?;
        Some(format!("shard {shard} executes it with another incarnation of this shard's leader"))
    }

    fn reason_to_end(&self, running: &Running, view: &View) -> Option<String> {
        let epoch = view.committed.cluster()?;
        // A report may have arrived before the first heartbeat.
        let had_heartbeats = view.now.millis_since(running.since) >= 2 * HEARTBEAT_MS;
        let ending =
            self.reports.known().zip(&running.leaders).find_map(|((shard, report), leader)| {
                let event = match report.seal {
                    _ if !is_in_epoch(shard, report, epoch) => "is in another epoch or lineage",
                    Some(seal) if !seal.is_planned() => "has ended it",
                    // The host may be unable to stop, because a call to that leader gets no answer.
                    Some(_) if had_heartbeats && view.links.is_silent(shard, &leader.name) => {
                        "has lost the leader of that epoch"
                    }
                    Some(_) => return None,
                    None if report.executes && !leader.has_sent(report) => "has another leader",
                    None if self.reports.is_silent(shard, view.silence_ms, view.now) => "is silent",
                    None => return None,
                };
                Some(format!("shard {shard} {event}"))
            });
        ending.or_else(|| self.predecessor())
    }

    /// The opening to propose. A leader that `should_hand_over` waits for at most `wait_ms`, since
    /// its successor would have to seal the new epoch again.
    pub fn due_opening(
        &mut self,
        view: &View,
        wait_ms: u64,
        should_hand_over: bool,
    ) -> Option<ClusterEntry> {
        let opening = view.leading.and(opening::next(&self.reports, view.now).ok())?;
        let waited_ms = view.now.millis_since(*self.can_open_since.get_or_insert(view.now));
        (!should_hand_over || waited_ms >= wait_ms).then_some(ClusterEntry::Open(opening))
    }

    /// This leader's shard has sealed, and the next opening is not proposed yet.
    pub fn is_sealed(&self) -> bool {
        matches!(self.stage, Stage::Outside)
            && self.reports.own().is_some_and(|it| it.seal.is_some())
    }

    /// A paused host makes no promises, so the replica promises the fastest clock for it.
    fn pending_release(&self, view: &View) -> Option<(ClusterEntry, Time)> {
        let Stage::Running(running) = &self.stage else { return None };
        let known = running.promised.max(view.committed.watermark());
        let promised = Some(self.clock()).filter(|&it| view.has_stopped && it > known);
        let (epoch, released) = (view.committed.cluster()?.opening.epoch, running.watermark.0);
        let entry = ClusterEntry::Release { epoch, released, promised: promised.unwrap_or(0) };
        (released > running.released || promised.is_some())
            .then_some((entry, running.released_at.plus_millis(RELEASE_MS)))
    }

    /// `is_last`: a seal follows, which should record everything that was acknowledged.
    pub fn due_release(&self, view: &View, is_last: bool) -> Option<ClusterEntry> {
        let (entry, due) = view.leading.and(self.pending_release(view))?;
        (is_last || due <= view.now).then_some(entry)
    }

    pub fn release_proposed(&mut self, released: u64, promised: u64, now: Time) {
        if let Stage::Running(running) = &mut self.stage {
            running.promised = running.promised.max(promised);
            (running.released, running.released_at) = (released, now);
        }
    }

    pub fn take_report(&mut self, view: &View) -> Option<ShardReport> {
        view.leading.and(self.reports.own())?;
        self.update_report(view);
        self.reports.take_due(view.now)
    }

    /// When a report or a release is due.
    pub fn due(&self, view: &View) -> Option<Time> {
        view.leading.and(self.reports.own())?;
        let release = self.pending_release(view).map(|(_, due)| due);
        self.reports.due().into_iter().chain(release).min()
    }

    // The operator.

    pub fn accept_loss(&self, view: &View) -> Result<ClusterEntry, String> {
        let is_halted = matches!(opening::next(&self.reports, view.now), Err(Obstacle::Lost(_)));
        if view.leading.is_none() || !self.is_sealed() || !is_halted {
            return Err("this replica does not lead a shard whose cluster is halted".to_owned());
        }
        let explain = |obstacle| self.explain(obstacle, view.now).1;
        opening::accepting_loss(&self.reports, view.now).map(ClusterEntry::Open).map_err(explain)
    }

    fn explain(&self, obstacle: Obstacle, now: Time) -> (u16, String) {
        let shard = match obstacle {
            Obstacle::Unsealed(shard) => shard,
            Obstacle::Lost(loss) => {
                return (
                    loss.shard,
                    format!("The cluster is halted, because {loss}. {AFTER_LOSS}"),
                );
            }
        };
        let cause = match self.reports.known().find(|&(it, _)| it == shard) {
            _ if self.reports.has_expired(shard, now) => {
                "which has no leader or cannot be reached; see the status of that shard, and check the network between the shards"
            }
            Some((_, it)) if it.opening.epoch == 0 && it.seal.is_none() => {
                "whose host has not finished its initial load"
            }
            _ if matches!(self.stage, Stage::Running(_)) => {
                "whose watermark does not advance; its host must promise on every partition"
            }
            _ if self.is_sealed() => "which has not ended the epoch yet",
            _ => "whose host is not ready to execute; see the status of that shard",
        };
        (shard, format!("The cluster waits for shard {shard}, {cause}"))
    }

    fn obstacle(&self, view: &View) -> Option<Obstacle> {
        let (own, own_shard) = (self.reports.own()?, self.place.shard);
        let shard = match &self.stage {
            _ if self.is_sealed() => return opening::next(&self.reports, view.now).err(),
            Stage::Running(it) if view.now.millis_since(it.watermark.1) >= STALLED_MS => {
                self.reports.known().min_by_key(|(_, it)| it.watermark)?.0
            }
            Stage::Running(_) => {
                self.reports.known().find(|&(it, _)| self.reports.has_expired(it, view.now))?.0
            }
            Stage::Opened(_) => {
                let executes = |it: &ShardReport| it.executes && it.opening == own.opening;
                self.reports.all().find(|(_, it)| !it.is_some_and(executes))?.0
            }
            Stage::Outside | Stage::Ended => own_shard,
        };
        Some(Obstacle::Unsealed(shard))
    }

    pub fn status(&self, view: &View) -> ClusterStatus {
        let (epoch, obstacle) = (view.committed.cluster(), self.obstacle(view));
        let (waits_for, problem) = obstacle.map(|it| self.explain(it, view.now)).unzip();
        let (state, watermark) = match (epoch, &self.stage) {
            (None, _) => (ClusterState::Loading, 0),
            (Some(_), Stage::Running(it)) => (ClusterState::Running, it.watermark.0),
            (Some(it), _) if matches!(obstacle, Some(Obstacle::Lost(_))) => {
                (ClusterState::Halted, it.released)
            }
            (Some(it), _) if it.seal.is_some() || self.has_report() => {
                (ClusterState::Changing, it.released)
            }
            (Some(it), _) => (ClusterState::Running, it.released),
        };
        let epoch = epoch.map_or(0, |it| it.opening.epoch);
        let (place, failing_calls) = (self.place.clone(), view.links.calls().problem(view.now));
        let interruption = self.interruptions.problem(view.now);
        ClusterStatus {
            place,
            state,
            epoch,
            watermark,
            waits_for,
            problem,
            failing_calls,
            interruption,
        }
    }
}

fn is_in_epoch(shard: u16, report: &ShardReport, epoch: &ClusterEpoch) -> bool {
    report.opening == epoch.opening && has_listed_lineage(shard, report, &epoch.opening)
}
