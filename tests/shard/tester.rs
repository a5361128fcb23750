//! `test_host` finds planted bugs, and passes correct hosts.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, DefaultHasher, Hash, Hasher, RandomState};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::SystemTime;

use mako_raft::shard::{Coverage, HostFault, Stage};
use mako_raft::{test_host, Batch, Cancellation, Digest, Host, HostError, Log, SaveMode};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Bug {
    #[default]
    None,
    UnsavedField,
    LoadKeepsRows,
    Clock,
    Random,
    MapOrder,
    DependsOnBatch,
    CapturesNothing,
    DataBeforeSlot,
    SlotBeforeData,
    ReportsEarly,
    LoadsTheId,
    LeavesBytes,
    Fails,
}

#[derive(Clone, Copy, Default)]
struct Options {
    bug: Bug,
    has_files: bool,
    lacks_digest: bool,
    mode: SaveMode,
}

/// Its saved bytes vary with the order of the map.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Data {
    rows: HashMap<String, String>,
    last_id: u64,
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Contents {
    data: Data,
    slot: u64,
    files_id: u64,
}

#[derive(Default)]
struct State {
    current: Contents,
    stored: Contents,
    captured: Contents,
    logs_in_batch: usize,
}

struct Store {
    options: Options,
    file: PathBuf,
    state: Mutex<State>,
}

impl Store {
    fn open(directory: &Path, options: Options) -> Result<Self, HostError> {
        let file = directory.join("store");
        let stored: Contents = match std::fs::read(&file) {
            Ok(bytes) => serde_json::from_slice(&bytes)?,
            Err(_) => Contents::default(),
        };
        let state = State { current: stored.clone(), stored, ..State::default() };
        Ok(Self { options, file, state: state.into() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn has(&self, bug: Bug) -> bool {
        self.options.bug == bug
    }

    fn store(&self, state: &mut State, contents: Contents) -> io::Result<()> {
        if self.options.has_files {
            std::fs::write(&self.file, serde_json::to_vec(&contents)?)?;
            state.stored = contents;
        }
        Ok(())
    }

    fn note(&self, state: &State) -> String {
        match self.options.bug {
            Bug::Clock => SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs().to_string(),
            Bug::Random => RandomState::new().hash_one(0).to_string(),
            Bug::MapOrder => state.current.data.rows.keys().cloned().collect(),
            Bug::DependsOnBatch => state.logs_in_batch.to_string(),
            _ => "plain".to_owned(),
        }
    }
}

impl Host for Store {
    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        unreachable!()
    }

    fn try_apply(&self, log: Log<'_>) -> Result<Vec<u8>, HostError> {
        let state = &mut *self.state();
        let (note, data) = (self.note(state), &mut state.current.data);
        let response = match str::from_utf8(log.bytes)?.split_once(' ') {
            Some(("put", key)) => data.rows.insert(key.to_owned(), "new".to_owned()),
            Some(("remove", key)) => data.rows.remove(key),
            Some(("note", _)) if self.has(Bug::Fails) => return Err("no notes".into()),
            Some(("note", key)) => data.rows.insert(key.to_owned(), note).and(None),
            _ => {
                data.last_id += 1;
                Some(data.last_id.to_string())
            }
        };
        (state.current.slot, state.logs_in_batch) = (log.slot, state.logs_in_batch + 1);
        let (current, stored) = (state.current.clone(), state.stored.clone());
        match self.options.bug {
            Bug::DataBeforeSlot => self.store(state, Contents { data: current.data, ..stored })?,
            Bug::SlotBeforeData => self.store(state, Contents { slot: log.slot, ..stored })?,
            Bug::ReportsEarly => log.mark_persisted(),
            _ => {}
        }
        Ok(response.unwrap_or_default().into_bytes())
    }

    fn has_batches(&self) -> bool {
        true
    }

    fn end_batch(&self, batch: Batch<'_>) -> Result<(), HostError> {
        let state = &mut *self.state();
        state.logs_in_batch = 0;
        self.store(state, state.current.clone())?;
        batch.mark_persisted();
        Ok(())
    }

    fn persisted(&self, _: u32) -> u64 {
        self.state().stored.slot
    }

    fn files_id(&self) -> Option<u64> {
        self.options.has_files.then(|| self.state().stored.files_id)
    }

    fn set_files_id(&self, id: u64) -> Result<(), HostError> {
        let state = &mut *self.state();
        state.current.files_id = id;
        Ok(self.store(state, state.current.clone())?)
    }

    fn save_mode(&self) -> SaveMode {
        self.options.mode
    }

    fn capture(&self, _: u32) -> io::Result<()> {
        let state = &mut *self.state();
        state.captured = state.current.clone();
        Ok(())
    }

    fn save(&self, _: u32, output: &mut dyn Write) -> io::Result<()> {
        let state = self.state();
        let is_captured =
            self.options.mode == SaveMode::Captured && !self.has(Bug::CapturesNothing);
        let mut saved = if is_captured { &state.captured } else { &state.current }.clone();
        if self.has(Bug::UnsavedField) {
            saved.data.last_id = 0;
        }
        output.write_all(&serde_json::to_vec(&saved)?)
    }

    fn load(&self, _: u32, input: &mut dyn Read) -> io::Result<()> {
        if self.has(Bug::LeavesBytes) {
            return Ok(());
        }
        let (state, mut loaded): (_, Contents) =
            (&mut *self.state(), serde_json::from_reader(input)?);
        if self.has(Bug::LoadKeepsRows) {
            for (key, value) in state.current.data.rows.drain() {
                loaded.data.rows.entry(key).or_insert(value);
            }
        }
        if !self.has(Bug::LoadsTheId) {
            loaded.files_id = state.current.files_id;
        }
        state.current = loaded.clone();
        self.store(state, loaded)
    }

    fn has_digest(&self) -> bool {
        !self.options.lacks_digest
    }

    /// It leaves out the last id, as a careless digest would.
    fn digest(&self, _: u32, _: &Cancellation) -> Result<Digest, HostError> {
        let mut hasher = DefaultHasher::new();
        BTreeMap::from_iter(&self.state().current.data.rows).hash(&mut hasher);
        Ok(Digest { value: hasher.finish(), version: 1 })
    }
}

/// The only note is at index 30.
fn logs() -> Vec<(u32, String)> {
    let log = |number: usize| match number % 5 {
        _ if number == 30 => "note n".to_owned(),
        0 => "id".to_owned(),
        1 => format!("remove {}", number / 2),
        _ => format!("put {number}"),
    };
    (0..60).map(|number| (0, log(number))).collect()
}

fn test(options: Options) -> Result<Coverage, HostFault> {
    test_host(|directory| Store::open(directory, options), &logs())
}

/// Each takes over a second, so they run at the same time.
fn in_parallel<T: Send>(cases: impl IntoIterator<Item = T>, check: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        for case in cases {
            scope.spawn(|| check(case));
        }
    });
}

#[test]
fn correct_hosts_pass_although_their_saved_bytes_vary() {
    let modes = [SaveMode::Blocking, SaveMode::Captured];
    let cases = modes.into_iter().flat_map(|mode| [(mode, false), (mode, true)]);
    in_parallel(cases, |(mode, has_files)| {
        let coverage = test(Options { mode, has_files, ..Options::default() }).unwrap();
        assert!(coverage.has_digest && coverage.has_snapshots);
        assert_eq!(coverage.has_own_files, has_files);
    });
}

#[test]
fn each_planted_bug_is_found_and_named() {
    use Stage::*;
    let cases = [
        (Bug::Fails, FirstRun, r#"logs[30], which is "note n", stops the replica: no notes"#),
        (Bug::Clock, Repetition, r#"differs from the first run at logs[30], which is "note n""#),
        (Bug::Random, Repetition, "at logs[30]"),
        (Bug::MapOrder, Repetition, "at logs[30]"),
        (Bug::DependsOnBatch, Batches, "the digest of partition 0 differs"),
        (Bug::DataBeforeSlot, Restart, ", after a restart at logs["),
        (Bug::SlotBeforeData, Restart, ", after a restart at logs["),
        (Bug::ReportsEarly, Restart, "was reported as durable"),
        (Bug::UnsavedField, Load, r#"which is "id", has the response "1" instead of"#),
        (Bug::CapturesNothing, Load, "after a load of the save before the first log"),
        (Bug::LoadsTheId, Load, "have lost the id"),
        (Bug::LeavesBytes, Load, "bytes unread"),
        (Bug::LoadKeepsRows, LoadOverNewerState, "after a load of the save before the first log"),
    ];
    in_parallel(cases, |(bug, stage, text)| {
        let options =
            Options { bug, has_files: true, mode: SaveMode::Captured, lacks_digest: false };
        let fault = test(options).expect_err(&format!("{bug:?} was not found"));
        assert!(fault.stage == stage && fault.to_string().contains(text), "{bug:?}: {fault}");
    });
}

#[test]
fn without_a_digest_only_responses_are_compared() {
    let options = |bug| Options { bug, lacks_digest: true, ..Options::default() };
    let coverage = test(options(Bug::Clock)).unwrap();
    assert!(!coverage.has_digest && coverage.to_string().contains("partial"));
    assert_eq!(test(options(Bug::LoadKeepsRows)).unwrap_err().stage, Stage::LoadOverNewerState);
}

#[test]
fn a_live_scan_needs_logs_that_can_be_repeated() {
    let options = Options { mode: SaveMode::LiveScan, ..Options::default() };
    let rows = Vec::from_iter(logs().into_iter().filter(|(_, log)| log != "id"));
    test_host(|directory| Store::open(directory, options), &rows).unwrap();
    assert_eq!(test(options).unwrap_err().stage, Stage::Load);
}

#[test]
fn a_test_without_logs_does_not_pass() {
    let new_host = |directory: &Path| Store::open(directory, Options::default());
    assert!(test_host(new_host, &logs()[..0]).unwrap_err().to_string().contains("needs logs"));
}
