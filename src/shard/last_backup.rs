//! When a current backup was last taken from this replica. With a data directory, that outlasts a
//! restart.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};

use parking_lot::Mutex;

use crate::config::members::replace_file;
use crate::sys::descriptors;

const FILE_NAME: &str = "LAST_BACKUP";
/// A smaller step of the clock is not written to the file.
const STEP_MIN: Duration = Duration::from_secs(60);

/// A reading of both clocks.
#[derive(Clone, Copy)]
struct Moment {
    unix: Duration,
    monotonic: Instant,
}

impl Moment {
    fn now() -> Self {
        Self { unix: UNIX_EPOCH.elapsed().unwrap_or_default(), monotonic: Instant::now() }
    }
}

#[derive(Clone, Copy)]
struct Record {
    /// The time of the backup since 1970.
    taken: Duration,
    /// When this process learned of it.
    noted: Moment,
}

impl Record {
    /// The system clock may be set back, and the monotonic one stops while the machine is suspended.
    fn age(self, now: Moment) -> Duration {
        let counted =
            self.noted.unix.saturating_sub(self.taken) + (now.monotonic - self.noted.monotonic);
        counted.max(now.unix.saturating_sub(self.taken))
    }
}

pub(crate) struct LastBackup {
    record: Mutex<Option<Record>>,
    /// Locked while it is written.
    file: Option<Mutex<PathBuf>>,
}

fn read(file: &Path) -> Option<Duration> {
    descriptors::read_to_string(file).ok()?.trim().parse().ok().map(Duration::from_secs)
}

fn write(file: &Path, taken: Duration) -> io::Result<()> {
    replace_file(file, &format!("{}\n", taken.as_secs()))
}

impl LastBackup {
    /// A file that cannot be read counts as no backup.
    pub fn open(data_dir: Option<&Path>) -> Self {
        Self::open_at(data_dir, Moment::now())
    }

    fn open_at(data_dir: Option<&Path>, now: Moment) -> Self {
        let file = data_dir.map(|directory| directory.join(FILE_NAME));
        let record = file.as_deref().and_then(read).map(|taken| Record { taken, noted: now });
        Self { record: record.into(), file: file.map(Mutex::new) }
    }

    /// A current backup is complete.
    pub fn record(&self) {
        let now = Moment::now();
        *self.record.lock() = Some(Record { taken: now.unix, noted: now });
        let Some(file) = self.file.as_ref().map(Mutex::lock) else { return };
        if let Err(error) = write(&file, now.unix) {
            log::warn!("cannot store the time of the backup in {}: {error}", file.display());
        }
    }

    /// Writes the file again if it is missing, or if the clock has been set. Call it regularly.
    pub fn refresh(&self) {
        self.refresh_at(Moment::now());
    }

    fn refresh_at(&self, now: Moment) {
        let Some(file) = self.file.as_ref().and_then(Mutex::try_lock) else { return };
        let Some(taken) = self.age(now).map(|age| now.unix.saturating_sub(age)) else { return };
        if read(&file).is_none_or(|stored| stored.abs_diff(taken) >= STEP_MIN) {
            // The next call tries again.
            let _ = write(&file, taken);
        }
    }

    pub fn age_seconds(&self) -> Option<u64> {
        self.age(Moment::now()).map(|age| age.as_secs())
    }

    fn age(&self, now: Moment) -> Option<Duration> {
        self.record.lock().map(|record| record.age(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    #[test]
    fn the_age_grows_after_the_clock_is_set_back_whether_the_replica_runs_or_not() {
        for is_running in [true, false] {
            let place = tempfile::tempdir().unwrap();
            let running = LastBackup::open(Some(place.path()));
            running.record();
            let Moment { unix, monotonic } = Moment::now();
            let after = |hours: u32| Moment {
                unix: unix - HOUR * (1_000 - hours),
                monotonic: monotonic + HOUR * hours,
            };
            let start = |hours| LastBackup::open_at(Some(place.path()), after(hours));
            let age = |last: &LastBackup, hours| last.age(after(hours)).unwrap().as_secs() / 3_600;

            let last = if is_running { running } else { start(0) };
            assert_eq!(age(&last, 2), 2);
            last.refresh_at(after(2));
            assert_eq!(age(&start(5), 7), 7);
        }
    }
}
