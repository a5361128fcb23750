//! What the partitions of one Raft group share with each other and with the event loop.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicU8, Ordering};
use std::sync::Arc;

use crate::ids::{GroupId, ProcessId};
use crate::replica::notifier::HostReport;
use crate::runtime::snapshot::{ActiveJobs, DigestJobs, Inbox};
use crate::runtime::threads::failure::Failure;
use crate::runtime::threads::sync::Gauge;
use crate::runtime::threads::wakeup::Wakeup;

/// Only the event loop calls the setters, except for [`GroupState::report_hang`].
pub struct GroupState {
    id: GroupId,
    /// The leader's process id plus one, or 0.
    leader: AtomicU32,
    /// 0 if unknown, 1 if logs are missing, 2 if complete.
    database: AtomicU8,
    /// The event loop hangs in a write, and whether the host has been told so.
    is_hung: AtomicBool,
    has_reported_hang: AtomicBool,
    watermark: AtomicU64,
    replay_floor: AtomicU64,
    applied_timestamp: Gauge,
    inbox: Arc<Inbox>,
    host_reports: Inbox<HostReport>,
    jobs: Arc<ActiveJobs>,
    digests: DigestJobs,
    wakeup: Arc<Wakeup>,
    failure: Arc<Failure>,
}

impl GroupState {
    pub fn new(id: GroupId, wakeup: Arc<Wakeup>, failure: Arc<Failure>) -> Self {
        let digests = DigestJobs::new(wakeup.clone());
        let (inbox, jobs) = (Arc::new(Inbox::new(wakeup.clone())), Arc::default());
        Self {
            id,
            leader: 0.into(),
            database: 0.into(),
            is_hung: false.into(),
            has_reported_hang: false.into(),
            watermark: 0.into(),
            replay_floor: 0.into(),
            applied_timestamp: Gauge::default(),
            inbox,
            host_reports: Inbox::new(wakeup.clone()),
            jobs,
            digests,
            wakeup,
            failure,
        }
    }

    pub fn id(&self) -> GroupId {
        self.id
    }

    pub fn set_leader(&self, leader: Option<ProcessId>) {
        self.leader.store(leader.map_or(0, |process| u32::from(process.0) + 1), Ordering::Release);
    }

    pub fn leader(&self) -> Option<ProcessId> {
        let raw = self.leader.load(Ordering::Acquire).checked_sub(1)?;
        u16::try_from(raw).ok().map(ProcessId)
    }

    pub fn set_database(&self, is_complete: bool) {
        self.database.store(1 + u8::from(is_complete), Ordering::Release);
    }

    /// A thread that sees true also sees what the host's load callback has written.
    pub fn has_complete_database(&self) -> Option<bool> {
        self.database.load(Ordering::Acquire).checked_sub(1).map(|is_complete| is_complete == 1)
    }

    /// The watchdog has found the event loop in a write that does not end. The loop may return at any
    /// moment, so it is asked to correct the host only after `tell_host` has run.
    pub fn report_hang(&self, tell_host: impl FnOnce()) {
        self.is_hung.store(true, Ordering::SeqCst);
        tell_host();
        self.has_reported_hang.store(true, Ordering::SeqCst);
    }

    /// Returns whether a hang was reported since the last call.
    pub fn end_hang(&self) -> bool {
        let was_reported = self.has_reported_hang.swap(false, Ordering::SeqCst);
        if was_reported {
            self.is_hung.store(false, Ordering::SeqCst);
        }
        was_reported
    }

    pub fn is_hung(&self) -> bool {
        self.is_hung.load(Ordering::Relaxed)
    }

    pub fn set_watermark(&self, watermark: u64) {
        // A store on every turn would take the cache line from the apply workers.
        if self.watermark() != watermark {
            self.watermark.store(watermark, Ordering::Release);
        }
    }

    pub fn watermark(&self) -> u64 {
        self.watermark.load(Ordering::Acquire)
    }

    pub fn set_replay_floor(&self, floor: u64) {
        if self.replay_floor() != floor {
            self.replay_floor.store(floor, Ordering::Release);
        }
    }

    pub fn replay_floor(&self) -> u64 {
        self.replay_floor.load(Ordering::Acquire)
    }

    pub fn applied_timestamp(&self) -> &Gauge {
        &self.applied_timestamp
    }

    pub fn inbox(&self) -> &Arc<Inbox> {
        &self.inbox
    }

    pub fn host_reports(&self) -> &Inbox<HostReport> {
        &self.host_reports
    }

    pub fn jobs(&self) -> &Arc<ActiveJobs> {
        &self.jobs
    }

    pub fn digests(&self) -> &DigestJobs {
        &self.digests
    }

    pub fn wakeup(&self) -> &Arc<Wakeup> {
        &self.wakeup
    }

    pub fn failure(&self) -> &Failure {
        &self.failure
    }
}
