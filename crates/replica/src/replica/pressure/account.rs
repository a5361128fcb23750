//! Which bytes of one partition count against `raft.queue_bytes`.
//!
//! The intake counts every log and its receipt until the replica releases them. Receipts, and logs
//! that wait only for `apply`, are released early if `raft.log_memory_bytes` has space for them.
//!
//! # Design
//!
//! - Receipts never cause a compaction of the Raft log, but logs that wait for `apply` do.
//! - Receipts count against the queue until the event loop has taken their logs, so logs of 8 KiB
//!   or more may exceed `raft.queue_bytes` by up to a sixteenth meanwhile. Receipts and responses
//!   that the host keeps afterwards are not counted.

use crate::replica::amount::Amount;

/// What all partitions have borrowed from `raft.log_memory_bytes`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Loans {
    pub receipt_bytes: usize,
    pub log_bytes: usize,
}

#[derive(Default)]
pub struct Account {
    undecided: Amount,
    /// What the intake still counts, of the logs that the replica has taken.
    queued_bytes: usize,
    loans: Loans,
}

impl Account {
    pub fn accept(&mut self, amount: Amount, receipt_bytes: usize) {
        self.undecided = self.undecided.plus(amount);
        self.queued_bytes += amount.bytes as usize + amount.logs as usize * receipt_bytes;
    }

    /// Only half of the bytes repay a loan, so submitters do not wait for all of it.
    pub fn decide(&mut self, amount: Amount, all: &mut Loans) {
        self.undecided = self.undecided.minus(amount);
        let left = self.loans.log_bytes.saturating_sub(amount.bytes.div_ceil(2) as usize);
        self.set_log_loan(left, all);
    }

    /// Moves the undecided logs out of the queue, as far as all loans then stay within `bytes_max`.
    pub fn borrow_for_logs(&mut self, bytes_max: usize, all: &mut Loans) {
        self.set_log_loan(self.loans.log_bytes + bytes_max.saturating_sub(all.log_bytes), all);
    }

    fn set_log_loan(&mut self, bytes: usize, all: &mut Loans) {
        let bytes = bytes.min(self.undecided.bytes as usize);
        all.log_bytes = all.log_bytes - self.loans.log_bytes + bytes;
        self.loans.log_bytes = bytes;
    }

    /// Returns the bytes that have left the queue since the last call. A log needs its receipt until
    /// it is applied, and all partitions may borrow `receipts_max` for them.
    pub fn release(
        &mut self,
        unapplied_logs: u64,
        (receipt_bytes, receipts_max): (usize, usize),
        all: &mut Loans,
    ) -> usize {
        let receipts = (self.undecided.logs + unapplied_logs) as usize * receipt_bytes;
        let free = receipts_max.saturating_sub(all.receipt_bytes);
        let loan = receipts.min(self.loans.receipt_bytes + free);
        all.receipt_bytes = all.receipt_bytes - self.loans.receipt_bytes + loan;
        self.loans.receipt_bytes = loan;
        let needed = self.undecided.bytes as usize - self.loans.log_bytes + receipts - loan;
        let released = self.queued_bytes.saturating_sub(needed);
        self.queued_bytes -= released;
        released
    }

    /// Every log is decided, and the queue counts nothing.
    pub fn is_settled(&self) -> bool {
        self.undecided == Amount::default() && self.queued_bytes == 0
    }

    /// The queue would have more space if the host applied its logs.
    pub fn counts_receipts(&self) -> bool {
        self.queued_bytes > self.undecided.bytes as usize - self.loans.log_bytes
    }
}
