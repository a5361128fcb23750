//! When a backup was last taken from this replica. With a data directory, that outlasts a restart.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

use crate::config::members::replace_file;
use crate::sys::descriptors;

const FILE_NAME: &str = "LAST_BACKUP";

pub(crate) struct LastBackup {
    /// 0 if there has been none.
    unix_seconds: AtomicU64,
    file: Option<PathBuf>,
}

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

impl LastBackup {
    /// A file that cannot be read counts as no backup.
    pub fn open(data_dir: Option<&Path>) -> Self {
        let file = data_dir.map(|directory| directory.join(FILE_NAME));
        let text = file.as_ref().and_then(|file| descriptors::read_to_string(file).ok());
        let unix_seconds = text.and_then(|text| text.trim().parse().ok()).unwrap_or(0);
        Self { unix_seconds: AtomicU64::new(unix_seconds), file }
    }

    /// A backup is complete.
    pub fn record(&self) {
        let now = now();
        self.unix_seconds.store(now, Ordering::Relaxed);
        let Some(file) = &self.file else { return };
        if let Err(error) = replace_file(file, &format!("{now}\n")) {
            log::warn!("cannot store the time of the backup in {}: {error}", file.display());
        }
    }

    pub fn age_seconds(&self) -> Option<u64> {
        let at = self.unix_seconds.load(Ordering::Relaxed);
        (at > 0).then(|| now().saturating_sub(at))
    }
}
