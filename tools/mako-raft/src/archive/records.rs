//! What an archive remembers between two runs of the archiver.
//!
//! Each value is the name of an empty file, `KIND-NUMBER-VALUE`, and the highest number counts. A
//! change adds a file, so a copy of the archive never sees half of one.

use std::fmt;
use std::fs::{self, File};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use mako_raft::backup::archive::Damage;
use mako_raft::backup::sync_parent;

use super::error::Error;
use super::time;

/// If a directory has the files of two archivers, the greater value counts.
pub trait Record: fmt::Display + FromStr + Ord + Copy {
    const KIND: &'static str;

    fn read(directory: &Path) -> Result<Option<Self>, Error> {
        Ok(newest(directory)?.map(|(_, value)| value))
    }

    /// Adds no file if this is the current value.
    fn store(self, directory: &Path) -> Result<(), Error> {
        let number = match newest::<Self>(directory)? {
            Some((_, value)) if value == self => return Ok(()),
            Some((number, _)) => u64::from(number) + 1,
            None => 1,
        };
        let path = directory.join(format!("{}-{number:06}-{self}", Self::KIND));
        let created = File::create(&path).and_then(|file| file.sync_all());
        created.and_then(|()| sync_parent(&path)).map_err(Error::file("create", &path))
    }
}

fn newest<R: Record>(directory: &Path) -> Result<Option<(u32, R)>, Error> {
    let (failed, mut newest) = (Error::file("list", directory), None);
    for entry in fs::read_dir(directory).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        if let [kind, number, value] = *name.to_string_lossy().splitn(3, '-').collect::<Vec<_>>()
            && kind == R::KIND
            && let Ok(number) = number.parse::<u32>()
        {
            let cause = format!("its name has no valid {kind}; delete it");
            let value = value.parse().map_err(|_| Damage::unfit(directory.join(&name), cause))?;
            newest = newest.max(Some((number, value)));
        }
    }
    Ok(newest)
}

/// How far back a restore must be possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Retention {
    /// In whole seconds.
    Period(Duration),
    Forever,
}

impl Retention {
    pub fn period(self) -> Option<Duration> {
        let Self::Period(period) = self else { return None };
        Some(period)
    }

    pub fn describe(self) -> String {
        match self {
            Self::Period(_) => format!("The archive keeps the last {self}."),
            Self::Forever => {
                "Nothing in the archive expires. To limit its size, give the archiver --keep."
                    .to_owned()
            }
        }
    }
}

impl Record for Retention {
    const KIND: &'static str = "retention";
}

impl FromStr for Retention {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "forever" {
            return Ok(Self::Forever);
        }
        let period = time::duration(text)?;
        let seconds = period.as_secs() + u64::from(period.subsec_nanos() > 0);
        Ok(Self::Period(Duration::from_secs(seconds)))
    }
}

impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Period(period) = self else { return f.write_str("forever") };
        let seconds = period.as_secs();
        let mut units = [(86_400, "d"), (3_600, "h"), (60, "min")].into_iter();
        let (length, unit) = units.find(|(length, _)| seconds % length == 0).unwrap_or((1, "s"));
        write!(f, "{}{unit}", seconds / length)
    }
}

/// Identifies a shard, as in its status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(pub u64);

impl Record for Fingerprint {
    const KIND: &'static str = "source";
}

impl FromStr for Fingerprint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(Self).map_err(|_| "expected 16 hexadecimal digits")
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn each_change_is_a_new_file_and_the_last_counts() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(Retention::read(directory.path()).unwrap(), None);
        for text in ["30d", "720h", "forever", "1h 30m", "1.5s", "36h"] {
            let retention: Retention = text.parse().unwrap();
            retention.store(directory.path()).unwrap();
            assert_eq!(Retention::read(directory.path()).unwrap(), Some(retention));
        }
        let files = fs::read_dir(directory.path()).unwrap();
        let mut names: Vec<_> = files.map(|file| file.unwrap().file_name()).collect();
        names.sort();
        let values = ["1-30d", "2-forever", "3-90min", "4-2s", "5-36h"];
        assert_eq!(
            names,
            values.map(|value| format!("retention-00000{value}")).map(std::ffi::OsString::from)
        );
    }

    #[test]
    fn an_unreadable_retention_does_not_bring_back_an_earlier_one() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["retention-000001-1d", "retention-000002-30d (copy)"] {
            File::create(directory.path().join(name)).unwrap();
        }
        assert_matches!(Retention::read(directory.path()), Err(Error::Damaged(_)));
    }
}
