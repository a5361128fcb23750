//! Damages each file of a stopped replica in turn, while only one other replica has the newest logs.

mod rescue;

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use harness::shard::Layout;
use harness::wait::eventually;
use harness::{copy, SOON};
use mako_raft::config::members::parse_address;
use mako_raft::config::Builder;
use mako_raft::shard::MemberChange;
use mako_raft::{Error, Host, Log, Shard};

use crate::replicas::tool;

const LOGS: u8 = 60;
/// The host ignores logs of this byte.
const FILLER: u8 = u8::MAX;

#[derive(Default)]
struct Numbers(Mutex<Vec<u8>>);

impl Host for Numbers {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        self.0.lock().unwrap().extend(log.bytes.first().filter(|&&it| it != FILLER));
        Vec::new()
    }

    fn save(&self, _: u32, output: &mut dyn Write) -> io::Result<()> {
        output.write_all(&self.0.lock().unwrap())
    }

    fn load(&self, _: u32, input: &mut dyn Read) -> io::Result<()> {
        let mut numbers = Vec::new();
        input.read_to_end(&mut numbers)?;
        *self.0.lock().unwrap() = numbers;
        Ok(())
    }
}

/// The shard begins with `a` and `b`, and `c` is added, so that each directory has a member table.
struct Plan {
    layout: Layout,
    reuses_segments: bool,
}

type Replica = (Shard, Arc<Numbers>);

impl Plan {
    fn builder(&self, name: &str) -> Builder {
        let builder =
            Builder::new(name).data_dir(self.layout.path(name)).set("control_socket", "off");
        builder.set("log_disk_bytes", if self.reuses_segments { "1 MiB" } else { "4 GiB" })
    }

    fn founder(&self, name: &str) -> Builder {
        let builder = self.builder(name).set("bootstrap", "auto");
        builder.member("a", &self.layout.address(0)).member("b", &self.layout.address(1))
    }

    fn restore(&self, name: &str) {
        fs::remove_dir_all(self.layout.path(name)).unwrap();
        copy(&self.layout.path(name).with_extension("intact"), &self.layout.path(name));
    }
}

fn start(builder: &Builder) -> Result<Replica, String> {
    let host = Arc::new(Numbers::default());
    let configuration = builder.build().map_err(|error| error.to_string())?;
    let shard = Shard::start(configuration, host.clone()).map_err(|error| error.to_string())?;
    Ok((shard, host))
}

/// After a start, a replica would wait seconds for `a`, which stays down.
fn without_the_founder(builder: Builder) -> Builder {
    builder.set("form_wait_ms", "50")
}

fn shut_down(replicas: &[Replica]) {
    harness::shard::shut_down(replicas.iter().map(|(shard, _)| shard));
}

fn segments(data: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(data.join("group-0")).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.to_string_lossy().contains("/segment-")).collect()
}

/// In such a segment, filler follows the zeros that end the last write.
fn writes_over_old_records(data: &Path) -> Option<()> {
    // The last segment of a running replica is not in use yet.
    let bytes = fs::read(segments(data).iter().nth_back(1)?).ok()?;
    let end = bytes.chunks(4096).skip(1).position(|page| page.ends_with(&[0; 64]))?;
    (end < 128 && bytes[4096 * (end + 100)..].contains(&FILLER)).then_some(())
}

/// The length of a file without what an earlier use has left in it. The records of one use have
/// consecutive ordinals.
fn own_length(data: &Path, file: &Path) -> usize {
    let bytes = fs::read(file).unwrap();
    if segments(data).last().unwrap() != file {
        return bytes.len();
    }
    let field = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap());
    let (mut end, mut ordinal) = (4096, field(4096 + 24));
    while bytes[end..].starts_with(b"MKRL") && field(end + 24) == ordinal {
        end += 40 + (field(end + 8) as usize).next_multiple_of(8);
        ordinal += 1;
    }
    assert!(end > 4096, "the newest segment has no record");
    end
}

/// Returns the configuration of `c`, which lacks the second half of the logs.
fn prepare(plan: &Plan) -> Builder {
    let holders = ["a", "b"].map(|name| start(&plan.founder(name)).unwrap());
    let leader = &holders[0].0;
    let write =
        |number: u8| -> Result<_, Error> { leader.submit(0, &[number; 500])?.wait_timeout(SOON) };
    let change = MemberChange::Add("c".into(), parse_address(&plan.layout.address(2)).unwrap());
    eventually(|| leader.change_members(change.clone(), SOON));
    let third = plan.builder("c").members(&leader.members());
    let behind = start(&third).unwrap();
    eventually(|| {
        leader.report().assessment.filter(|it| it.failure_tolerance == 1).ok_or("no third voter")
    });
    if plan.reuses_segments {
        eventually(|| {
            leader.submit(0, &[FILLER; 100_000]).unwrap().wait_timeout(SOON).unwrap();
            writes_over_old_records(&plan.layout.path("b")).ok_or("no segment is reused")
        });
    }
    (0..LOGS / 2).for_each(|number| drop(write(number).unwrap()));
    holders[1].0.snapshot(SOON).unwrap();
    shut_down(&[behind]);
    (LOGS / 2..LOGS).for_each(|number| drop(write(number).unwrap()));
    shut_down(&holders);
    for name in ["a", "b", "c"] {
        copy(&plan.layout.path(name), &plan.layout.path(name).with_extension("intact"));
    }
    third
}

/// What becomes of a file with these contents. `None` deletes it.
fn damages(intact: &[u8], own_length: usize) -> Vec<(String, Option<Vec<u8>>)> {
    let used =
        intact.iter().take(own_length).rposition(|&byte| byte != 0).map_or(0, |last| last + 1);
    let mut damages = vec![("deleted".to_owned(), None)];
    for at in [0, used / 2, used.saturating_sub(100), used.saturating_sub(1)] {
        let (mut zeroed, mut flipped) = (intact.to_vec(), intact.to_vec());
        zeroed[at..].fill(0);
        flipped.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 4);
        for (how, bytes) in
            [("cut", intact[..at].to_vec()), ("zeroed", zeroed), ("flipped", flipped)]
        {
            if bytes != intact && damages.iter().all(|(_, known)| known.as_ref() != Some(&bytes)) {
                damages.push((format!("{how} at {at}"), Some(bytes)));
            }
        }
    }
    damages
}

fn assert_has_all_logs(replicas: &[Replica], case: &str) {
    for (shard, host) in replicas {
        eventually(|| shard.read_barrier(SOON).wait());
        assert_eq!(*host.0.lock().unwrap(), Vec::from_iter(0..LOGS), "{case}");
    }
}

#[test]
fn no_damage_loses_an_acknowledged_log_and_log_verify_agrees_with_the_start() {
    damage_each_file(false);
}

#[test]
fn the_same_holds_with_reused_segments() {
    damage_each_file(true);
}

fn damage_each_file(reuses_segments: bool) {
    let plan = Plan { layout: Layout::new(), reuses_segments };
    let third = prepare(&plan);
    let data = plan.layout.path("b");
    let folders = [data.clone(), data.join("group-0")].map(|it| fs::read_dir(it).unwrap());
    let files = folders.into_iter().flatten().map(|entry| entry.unwrap().path());
    let files: Vec<PathBuf> = files.filter(|path| path.is_file()).collect();
    for name in ["members.yml", "LINEAGE", "META", "SYNCED", "STATE"] {
        assert!(files.iter().any(|path| path.ends_with(name)), "{name} is not among {files:?}");
    }
    assert_eq!(data.join("group-0/segment-0000000001.log").exists(), !reuses_segments);
    // Without its snapshot, a compacted log needs the replica that is down here.
    let is_log =
        |file: &PathBuf| file.extension() == Some("log".as_ref()) || file.ends_with("SYNCED");
    for file in files.into_iter().filter(|file| !reuses_segments || is_log(file)) {
        plan.restore("b");
        let name = file.file_name().unwrap().to_str().unwrap();
        for (how, contents) in damages(&fs::read(&file).unwrap(), own_length(&data, &file)) {
            let case = format!("{name}, {how}");
            plan.restore("b");
            contents.map_or_else(|| fs::remove_file(&file), |it| fs::write(&file, it)).unwrap();
            let mut command = tool();
            let verified = command.args(["log", "verify"]).arg(&data).output().unwrap();
            let started = start(&without_the_founder(plan.founder("b")));
            // A replica starts without its damaged snapshot, and replaces it.
            let is_snapshot = name.to_lowercase().starts_with("state");
            assert!(
                verified.status.success() == started.is_ok() || is_snapshot && started.is_ok(),
                "{case}: {verified:?}, but the start: {:?}",
                started.map(drop)
            );
            // These two are a majority, and the other holder of the newest logs is still down.
            if let Ok(damaged) = started {
                plan.restore("c");
                let majority = [damaged, start(&without_the_founder(third.clone())).unwrap()];
                assert_has_all_logs(&majority, &case);
                shut_down(&majority);
            }
        }
    }
    plan.restore("c");
    let rest = [third, plan.founder("a")].map(|builder| start(&builder).unwrap());
    assert_has_all_logs(&rest, "without the damaged replica");
    shut_down(&rest);
}
