//! The last copy of a shard has a damaged Raft log.

use std::fs;
use std::path::{Path, PathBuf};

use harness::shard::Layout;
use harness::wait::eventually;
use harness::{copy, SOON};

use super::{segments, shut_down, start, FILLER};
use crate::replicas::{outcome, tool};

/// The snapshot has the logs 1 to 3.
const LOGS: [u8; 5] = [1, 2, 3, 4, 5];

/// Leaves the directory `intact`. Its Raft log has segments of 1 MiB, and a checkpoint after eight.
fn prepare(layout: &Layout, mebibytes_before_snapshot: usize) {
    let builder = layout.alone().data_dir(layout.path("intact")).set("control_socket", "off");
    let builder = builder.set("log_disk_bytes", "8 MiB").set("long_replay_ms", "0");
    let replica = start(&builder).unwrap();
    let write = |log: &[u8]| drop(eventually(|| replica.0.submit(0, log)?.wait_timeout(SOON)));
    let fill = |mebibytes| (0..8 * mebibytes).for_each(|_| write(&[FILLER; 128 << 10]));
    write(&[1; 500]);
    fill(mebibytes_before_snapshot);
    write(&[2; 500]);
    write(&[3; 500]);
    replica.0.snapshot(SOON).unwrap();
    write(&[4; 500]);
    fill(10 - mebibytes_before_snapshot);
    write(&[5; 500]);
    shut_down(&[replica]);
}

fn flip(path: &Path, offset: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[offset] ^= 4;
    fs::write(path, bytes).unwrap();
}

fn flip_in_log(data: &Path, number: u8) {
    let find = |path: PathBuf| {
        let nth = fs::read(&path).unwrap().chunks(200).position(|it| it == [number; 200])?;
        Some((path, 200 * nth))
    };
    let (path, offset) = segments(data).into_iter().find_map(find).unwrap();
    flip(&path, offset);
}

fn segment(data: &Path, nth: usize) -> PathBuf {
    segments(data).into_iter().nth(nth).unwrap()
}

#[track_caller]
fn expect(layout: &Layout, status: i32, line: &str, parts: &[&str]) {
    outcome(tool().args(line.split(' ')).current_dir(&layout.directory), status, parts).unwrap();
}

fn rescue_after_each_damage(mebibytes_before_snapshot: usize) {
    let layout = Layout::new();
    prepare(&layout, mebibytes_before_snapshot);
    let (data, restored) = (layout.path("a"), layout.path("restored"));
    let builder = |data: &Path| layout.alone().data_dir(data).set("control_socket", "off");
    let damages: [fn(&Path); 6] = [
        |data| flip_in_log(data, 1),
        |data| flip_in_log(data, 2),
        |data| flip(&segment(data, 1), 17),
        |data| fs::write(segment(data, 1), &fs::read(segment(data, 1)).unwrap()[..9_000]).unwrap(),
        |data| fs::remove_file(segment(data, 0)).unwrap(),
        |data| fs::remove_file(segment(data, 1)).unwrap(),
    ];
    for (nth, damage) in damages.into_iter().enumerate() {
        copy(&layout.path("intact"), &data);
        damage(&data);
        // Without its first segments, the log may look as if it had been compacted.
        if nth < 4 {
            let refusal = start(&builder(&data)).map(drop).unwrap_err();
            assert!(refusal.contains("mako-raft backup -r"), "{refusal}");
            expect(&layout, 1, "log verify a", &["segment-", "can be rescued", "backup -r"]);
        }
        let warning = match (nth, mebibytes_before_snapshot) {
            (..4, _) => "is damaged at byte",
            (_, ..8) => "an old segment of the Raft log is missing",
            _ => "Wrote a backup",
        };
        expect(&layout, 0, "backup -r a -o backup", &[warning]);
        let restore = format!("restore --member a={} -P a -r restored backup", layout.address(0));
        expect(&layout, 0, &restore, &[]);
        let replica = start(&builder(&restored)).unwrap();
        eventually(|| replica.0.read_barrier(SOON).wait());
        assert_eq!(*replica.1 .0.lock().unwrap(), LOGS, "damage {nth}");
        shut_down(&[replica]);
        fs::remove_file(layout.path("backup")).unwrap();
        fs::remove_dir_all(&restored).unwrap();
        fs::remove_dir_all(&data).unwrap();
    }

    copy(&layout.path("intact"), &data);
    for number in [5, 1] {
        flip_in_log(&data, number);
        expect(&layout, 1, "log verify a", &["segment-", "cannot rescue"]);
        expect(
            &layout,
            1,
            "backup -r a -o backup",
            &["segment-", "no complete backup is possible"],
        );
        assert!(!layout.path("backup").exists());
    }
}

#[test]
fn a_snapshot_before_a_checkpoint_is_rescued() {
    rescue_after_each_damage(3);
}

#[test]
fn a_snapshot_after_a_checkpoint_is_rescued() {
    rescue_after_each_damage(10);
}
