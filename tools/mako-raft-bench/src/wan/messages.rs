//! Follows the messages of a replica, and counts its snapshots and compactions.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

/// What a replica has reported so far. The status of a released library does not count compactions.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Events {
    pub saves_begun: u32,
    /// Saved or fetched.
    pub snapshots: u32,
    pub compactions: u32,
}

pub struct Messages {
    file: BufReader<File>,
    /// The replica may not have written the end of this line yet.
    line: Vec<u8>,
    events: Events,
}

impl Messages {
    pub fn open(path: &Path) -> Result<Self, String> {
        let file = File::open(path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Self { file: BufReader::new(file), line: Vec::new(), events: Events::default() })
    }

    pub fn events(&self) -> Events {
        self.events
    }

    /// The complete lines since the previous call, without their time, level and target.
    pub fn read_new(&mut self) -> Result<Vec<String>, String> {
        let mut lines = Vec::new();
        loop {
            let read = self.file.read_until(b'\n', &mut self.line);
            read.map_err(|error| format!("cannot read the messages of a replica: {error}"))?;
            let Some(line) = self.line.strip_suffix(b"\n") else { return Ok(lines) };
            let line = String::from_utf8_lossy(line);
            let line = line.split_once("] ").map_or(&*line, |(_, text)| text).to_owned();
            self.line.clear();
            let says = |text| u32::from(line.starts_with(text));
            self.events.saves_begun += says("saving a snapshot at");
            self.events.snapshots += says("saved a snapshot at") + says("fetched the snapshot at");
            self.events.compactions += says("compacted the log up to");
            lines.push(line);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_message_counts_once_and_only_when_it_is_complete() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        let mut messages = Messages::open(file.path()).unwrap();
        let mut append = |text: &str| {
            file.write_all(text.as_bytes()).unwrap();
            (messages.read_new().unwrap().len(), messages.events())
        };
        let fetched = Events { snapshots: 1, ..Events::default() };
        assert_eq!(
            append("[INFO] fetched the snapshot at entry 9\n[INFO] compacted the"),
            (1, fetched)
        );
        let compacted = Events { compactions: 1, ..fetched };
        assert_eq!(append(" log up to entry 7\n"), (1, compacted));
        assert_eq!(
            append("[INFO] the others have compacted the log up to entry 8\n"),
            (1, compacted)
        );
    }
}
