//! Slabs that are cut from front to back and then reused.
//!
//! The log drops its entries in the order in which they were made, so slabs become free in about
//! the order in which they were filled. The one that became free last is reused first, because it
//! is the most likely to be cached. The allocator is asked only while the log grows. Otherwise an
//! allocator that returns freed pages to the kernel would cause a fault for every page of the log.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use bytes::BytesMut;
use parking_lot::Mutex;

use super::Prefaulter;
use crate::sys::pages::{self, FaultMode};

/// The limit of the reserve. It lasts 50 ms at Mako's highest rate.
const RESERVE_BYTES: usize = 32 << 20;
/// One trim returns at most this much, because a burst may follow, and new pages are expensive.
const RETURNED_BYTES_MAX: usize = 32 << 20;
/// A small share of the memory does not reduce a slab below these.
const SLAB_BYTES_MIN: usize = 256 << 10;
const PIECES_PER_SLAB_MIN: usize = 4;
/// Taking a slab looks past this many that are still held. A trim looks at all.
const HELD_SLABS_SKIPPED: usize = 16;
/// Below this rate of growth, commit latency matters more than the CPU time for page faults.
const FAST_BYTES_PER_S: f64 = 100e6;

/// Slabs of one size, for any thread.
#[derive(Debug)]
pub struct Slabs {
    slab_bytes: usize,
    piece_bytes_max: usize,
    shelf: Mutex<Shelf>,
    prefaulter: Arc<Prefaulter>,
}

#[derive(Debug, Default)]
struct Shelf {
    /// The slab from which [`Slabs::piece`] cuts.
    open: BytesMut,
    /// The empty ends of the filled slabs, oldest first. A slab is free once only its end is left.
    retired: VecDeque<BytesMut>,
    /// The slabs that can be reused, in the order in which they became free.
    free: Vec<BytesMut>,
    /// New slabs whose pages exist already.
    reserve: VecDeque<BytesMut>,
    /// The slabs taken since the last trim.
    wanted: usize,
    /// How many of those had to be new, and the same for the period before.
    grown: usize,
    grown_before: usize,
    /// When the last new slab was taken, and the mode that the interval before it calls for.
    grown_at: Option<Instant>,
    mode: FaultMode,
}

impl Slabs {
    /// Allocates nothing yet. [`Self::piece`] cuts pieces of up to `piece_bytes_max` from slabs.
    pub fn new(
        slab_bytes: usize,
        piece_bytes_max: usize,
        prefaulter: &Arc<Prefaulter>,
    ) -> Arc<Self> {
        let least = (PIECES_PER_SLAB_MIN * piece_bytes_max + 1).max(SLAB_BYTES_MIN);
        let slab_bytes = slab_bytes.min(prefaulter.idle_bytes_max().max(least));
        let shelf = Mutex::default();
        let slabs =
            Arc::new(Self { slab_bytes, piece_bytes_max, shelf, prefaulter: prefaulter.clone() });
        prefaulter.add(&slabs);
        slabs
    }

    /// The largest piece that is cut from a slab.
    pub fn piece_bytes_max(&self) -> usize {
        self.piece_bytes_max
    }

    /// A whole, empty slab for the caller alone.
    pub fn take(&self) -> BytesMut {
        self.take_from(&mut self.shelf.lock())
    }

    fn take_from(&self, shelf: &mut Shelf) -> BytesMut {
        shelf.wanted += 1;
        shelf.collect(self.slab_bytes, HELD_SLABS_SKIPPED);
        if let Some(slab) = shelf.free.pop() {
            return slab;
        }
        shelf.grow(self.slab_bytes, Instant::now());
        let reserved = shelf.reserve.pop_front();
        if self.lacks_reserve(shelf) {
            self.prefaulter.wake();
        }
        reserved.unwrap_or_else(|| BytesMut::with_capacity(self.slab_bytes))
    }

    /// Returns the rest of a slab that was taken. It is reused once all its other parts are gone.
    pub fn retire(&self, rest: BytesMut) {
        self.shelf.lock().retire(rest);
    }

    /// An empty buffer with a capacity of exactly `bytes`. A large one is allocated by itself,
    /// because it would waste much of the end of a slab.
    pub fn piece(&self, bytes: usize) -> BytesMut {
        if bytes > self.piece_bytes_max {
            return BytesMut::with_capacity(bytes);
        }
        let mut shelf = self.shelf.lock();
        // The last byte is never cut off: the slab is reclaimed through it.
        if shelf.open.capacity() <= bytes {
            let full = std::mem::take(&mut shelf.open);
            shelf.retire(full);
            shelf.open = self.take_from(&mut shelf);
        }
        let rest = shelf.open.split_off(bytes);
        std::mem::replace(&mut shelf.open, rest)
    }

    /// The reserve follows the recent growth, so an idle replica has none.
    fn lacks_reserve(&self, shelf: &Shelf) -> bool {
        let growth = (shelf.grown + shelf.grown_before).saturating_sub(1);
        shelf.reserve.len()
            < growth.min(RESERVE_BYTES.div_ceil(self.slab_bytes)).min(self.idle_max())
    }

    fn idle_max(&self) -> usize {
        self.prefaulter.idle_bytes_max() / self.slab_bytes
    }

    /// Adds one slab to the reserve. Returns false if none is needed.
    pub(super) fn extend_reserve(&self) -> bool {
        if !self.lacks_reserve(&self.shelf.lock()) {
            return false;
        }
        let mut slab = BytesMut::with_capacity(self.slab_bytes);
        pages::populate(slab.spare_capacity_mut(), || self.shelf.lock().mode);
        let mut shelf = self.shelf.lock();
        // It may have been trimmed or freed meanwhile.
        if self.lacks_reserve(&shelf) {
            shelf.reserve.push_back(slab);
        }
        true
    }

    /// Gives up all slabs. Each is freed together with its last piece.
    pub fn free(&self) {
        let former = std::mem::take(&mut *self.shelf.lock());
        drop(former);
    }

    /// Frees some of the slabs that the rate since the last call did not need, and all that exceed
    /// the share of the memory.
    pub(super) fn trim(&self) {
        let mut shelf = self.shelf.lock();
        let wanted = std::mem::take(&mut shelf.wanted);
        shelf.grown_before = std::mem::take(&mut shelf.grown);
        shelf.collect(self.slab_bytes, usize::MAX);
        let mut surplus = VecDeque::new();
        if shelf.grown_before > 0 {
            let kept = shelf.reserve.len().min(self.idle_max());
            surplus = shelf.reserve.split_off(kept);
        } else {
            surplus.append(&mut shelf.reserve);
        }
        let free = shelf.free.len();
        let unwanted = free
            .saturating_sub(wanted)
            .min(RETURNED_BYTES_MAX.div_ceil(self.slab_bytes))
            .max(free.saturating_sub(self.idle_max().max(1)));
        surplus.extend(shelf.free.drain(..unwanted));
        drop(shelf);
        drop(surplus);
    }
}

impl Shelf {
    fn grow(&mut self, slab_bytes: usize, now: Instant) {
        self.grown += 1;
        let seconds = self.grown_at.replace(now).map(|at| (now - at).as_secs_f64());
        let is_fast = seconds.is_some_and(|it| it * FAST_BYTES_PER_S < slab_bytes as f64);
        self.mode = if is_fast { FaultMode::Fast } else { FaultMode::Gentle };
    }

    fn retire(&mut self, mut rest: BytesMut) {
        rest.clear();
        if rest.capacity() > 0 {
            self.retired.push_back(rest);
        }
    }

    /// Finds the slabs that have become free. It passes up to `skipped_max` that are still held, so
    /// that a stalled peer or callback does not block the others.
    fn collect(&mut self, slab_bytes: usize, skipped_max: usize) {
        let mut held = 0;
        while let Some(slab) = self.retired.get_mut(held).filter(|_| held <= skipped_max) {
            if slab.try_reclaim(slab_bytes) {
                self.free.extend(self.retired.remove(held));
            } else {
                held += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    const SLAB: usize = 64 << 10;

    fn new_slabs() -> Arc<Slabs> {
        Slabs::new(SLAB, SLAB / 16, &Arc::default())
    }

    /// Fills a whole slab; what was cut from it.
    fn filled(slabs: &Slabs) -> Bytes {
        let mut slab = slabs.take();
        slab.resize(SLAB - 1, 1);
        let cut = slab.split().freeze();
        slabs.retire(slab);
        cut
    }

    fn retired(slabs: &Slabs) -> usize {
        let shelf = slabs.shelf.lock();
        shelf.retired.len() + shelf.free.len()
    }

    #[test]
    fn at_the_end_every_slab_is_let_go_of() {
        let slabs = new_slabs();
        let held = filled(&slabs);
        drop(filled(&slabs));
        drop(slabs.piece(1_000));
        slabs.free();
        assert_eq!((retired(&slabs), slabs.shelf.lock().open.capacity()), (0, 0));
        assert!(held.iter().all(|&byte| byte == 1), "what is in use stays");
    }

    #[test]
    fn a_slab_is_used_again_once_all_that_was_cut_from_it_is_gone() {
        let slabs = new_slabs();
        let first = filled(&slabs);
        let place = first.as_ptr();
        let part = first.slice(10..20);
        drop(first);
        let second = filled(&slabs);
        assert_ne!(second.as_ptr(), place, "a part of the first is still held");
        assert_eq!(part[..], [1; 10]);
        drop(part);
        let third = slabs.take();
        assert_eq!((third.as_ptr(), third.len()), (place, 0));
        assert!(third.capacity() >= SLAB);
    }

    #[test]
    fn a_log_that_moves_on_at_its_bound_allocates_nothing() {
        let slabs = new_slabs();
        let mut log: VecDeque<Bytes> = (0..20).map(|_| filled(&slabs)).collect();
        slabs.trim();
        for round in 0..200 {
            log.drain(..5);
            log.extend((0..5).map(|_| filled(&slabs)));
            assert_eq!(retired(&slabs), 20, "round {round}");
            if round % 10 == 0 {
                slabs.trim();
            }
        }
    }

    #[test]
    fn what_is_not_wanted_again_goes_back_to_the_allocator() {
        let slabs = new_slabs();
        let held: Vec<Bytes> = (0..20).map(|_| filled(&slabs)).collect();
        slabs.trim();
        assert_eq!(retired(&slabs), 20, "all are held");
        drop(held);
        let again = filled(&slabs);
        slabs.trim();
        assert_eq!(retired(&slabs), 2, "one was wanted in this time, and one is held");
        drop(again);
        slabs.trim();
        assert_eq!(retired(&slabs), 0);
    }

    #[test]
    fn memory_is_returned_in_steps_by_the_memory_thread() {
        let slabs = Slabs::new(RETURNED_BYTES_MAX / 2, 0, &Arc::default());
        let burst = [(); 7].map(|()| slabs.take());
        slabs.trim();
        for slab in burst {
            slabs.retire(slab);
        }
        for (before, after) in [(7, 5), (5, 3), (3, 1), (1, 0)] {
            slabs.prefaulter.request_trim();
            assert_eq!(retired(&slabs), before);
            slabs.prefaulter.work();
            assert_eq!(retired(&slabs), after);
        }
    }

    #[test]
    fn the_last_slab_to_become_free_is_reused_first_even_if_an_older_one_is_held() {
        let slabs = new_slabs();
        let held = filled(&slabs);
        let log = [(); 3].map(|()| filled(&slabs));
        let [first, second, third] = log.map(|slab| slab.as_ptr());
        assert_eq!(filled(&slabs).as_ptr(), third);
        let used = [(); 3].map(|()| slabs.take());
        assert_eq!(used.map(|slab| slab.as_ptr()), [third, second, first]);
        assert_eq!(held[0], 1);
    }

    #[test]
    fn pieces_of_one_slab_are_apart_and_keep_what_is_written_into_them() {
        let slabs = new_slabs();
        let pieces: Vec<Bytes> = (0..100u8)
            .map(|i| {
                let mut piece = slabs.piece(1_000 + usize::from(i));
                assert_eq!((piece.len(), piece.capacity()), (0, 1_000 + usize::from(i)));
                piece.resize(1_000 + usize::from(i), i);
                piece.freeze()
            })
            .collect();
        for (i, piece) in pieces.iter().enumerate() {
            assert!(
                piece.len() == 1_000 + i && piece.iter().all(|&byte| usize::from(byte) == i),
                "piece {i}"
            );
        }
        let wanted = slabs.shelf.lock().wanted;
        assert_eq!(wanted, 2, "104,950 bytes in slabs of 65,536");
        assert_eq!(
            slabs.piece(SLAB).capacity(),
            SLAB,
            "one too long to share has a buffer of its own"
        );
        assert_eq!(slabs.shelf.lock().wanted, wanted);
    }

    #[test]
    fn only_a_log_that_keeps_growing_has_a_reserve() {
        let slabs = new_slabs();
        let fill_reserve = || std::iter::repeat(()).take_while(|()| slabs.extend_reserve()).count();
        let mut log = vec![filled(&slabs)];
        assert_eq!(fill_reserve(), 0, "one slab is not a trend");
        log.extend((0..3).map(|_| filled(&slabs)));
        assert_eq!(fill_reserve(), 3);
        let reserved = slabs.shelf.lock().reserve[0].as_ptr();
        assert_eq!(filled(&slabs).as_ptr(), reserved);
        slabs.trim();
        assert_eq!(slabs.shelf.lock().reserve.len(), 2, "it grew a moment ago");
        slabs.trim();
        assert_eq!(fill_reserve(), 0);
        assert!(slabs.shelf.lock().reserve.is_empty());
    }

    #[test]
    fn a_smaller_share_of_the_memory_limits_the_reserve_and_the_free_slabs() {
        let slabs = new_slabs();
        let log: Vec<Bytes> = (0..20).map(|_| filled(&slabs)).collect();
        while slabs.extend_reserve() {}
        slabs.prefaulter.set_idle_bytes_max(Some(2 * SLAB));
        drop(log);
        slabs.trim();
        assert!(!slabs.extend_reserve());
        assert_eq!((retired(&slabs), slabs.shelf.lock().reserve.len()), (2, 2));
    }

    #[test]
    fn the_fault_mode_follows_the_rate_of_growth() {
        let (mut shelf, start) = (Shelf::default(), Instant::now());
        let modes = [0, 50, 350, 400].map(|ms| {
            shelf.grow(16 << 20, start + std::time::Duration::from_millis(ms));
            shelf.mode
        });
        assert_eq!(modes, [FaultMode::Gentle, FaultMode::Fast, FaultMode::Gentle, FaultMode::Fast]);
    }

    #[test]
    fn a_reserved_slab_causes_no_page_faults() {
        const BYTES: usize = 40 << 20;
        let faults = || -> u64 {
            let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
            stat.rsplit(')').next().unwrap().split_whitespace().nth(7).unwrap().parse().unwrap()
        };
        let slabs = Slabs::new(BYTES, BYTES, &Arc::default());
        let _log = [slabs.take(), slabs.take()];
        std::thread::scope(|scope| drop(scope.spawn(|| assert!(slabs.extend_reserve()))));
        let (mut slab, before) = (slabs.take(), faults());
        slab.resize(BYTES, 1);
        assert!(faults() - before < 15, "{} faults", faults() - before);
    }
}
