//! Torn writes and damage in real files, with and without direct I/O.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::model::{options, Model, Writer};
use crate::storage::disk::files::{OpenMode, BLOCK_BYTES};
use crate::storage::disk::integrity::Mark;
use crate::storage::disk::simulated::{records_end, SECTOR_BYTES};
use crate::storage::disk::{segment, Directory, DiskError, DiskLog, RealFiles};
use crate::sys::aligned::AlignedBuffer;
use crate::sys::ramfs;
use crate::types::durable::Write;

fn open(path: &Path) -> Result<(Model, DiskLog), DiskError> {
    let (recovered, log) = DiskLog::open(path, options(), Arc::new(RealFiles))?;
    Ok((Model::of(recovered.as_ref()), log))
}

fn segments(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = (1..).map(|number| segment::path(path, number));
    paths.map_while(|path| fs::read(&path).ok().map(|bytes| (path, bytes))).collect()
}

fn append(log: &mut DiskLog, writer: &mut Writer) {
    log.append(&[Write { must_sync: true, ..writer.next_write() }]).unwrap();
}

/// `SYNCED` names the end of the records, and the loss of their last byte is noticed.
fn check_mark(path: &Path) {
    let (last, intact) = segments(path).pop_last().unwrap();
    let end = records_end(&intact);
    let mark = Mark::read(&Directory::open(&RealFiles, path).unwrap()).unwrap().unwrap();
    assert_eq!(segment::path(path, mark.synced.segment), last);
    assert_eq!(mark.synced.offset as usize, end);
    let at = intact[..end].iter().rposition(|&byte| byte != 0).unwrap();
    let mut zeroed = intact.clone();
    zeroed[at..].fill(0);
    for damaged in [&zeroed[..], &intact[..at]] {
        fs::write(&last, damaged).unwrap();
        assert!(matches!(open(path), Err(DiskError::Corrupt { .. })));
    }
    fs::write(&last, intact).unwrap();
}

/// Each life ends with an append of which only some sectors reach the disk.
fn survives_crashes_and_notices_damage(path: &Path) {
    let (mut writer, mut log, mut lost) = (Writer::new(3), open(path).unwrap().1, 0);
    for life in 0..20 {
        append(&mut log, &mut writer);
        log.mark_synced();
        let (acknowledged, before) = (writer.model.clamped(), segments(path));
        append(&mut log, &mut writer);
        drop(log);
        for (file, mut bytes) in segments(path) {
            if before.get(&file) == Some(&bytes) {
                continue;
            }
            let mut old = before.get(&file).map_or(&bytes[..BLOCK_BYTES], |it| it).to_vec();
            old.resize(bytes.len(), 0);
            for (sector, old) in bytes.chunks_mut(SECTOR_BYTES).zip(old.chunks(SECTOR_BYTES)) {
                if writer.random.below(4) == 0 {
                    sector.copy_from_slice(old);
                }
            }
            fs::write(file, bytes).unwrap();
        }
        let found;
        (found, log) = open(path).unwrap();
        assert!(found == acknowledged || found == writer.model.clamped(), "life {life}");
        lost += u32::from(found != writer.model.clamped());
        writer.model = found;
        if life % 4 == 0 {
            append(&mut log, &mut writer);
            log.mark_synced();
            drop(log);
            check_mark(path);
            log = open(path).unwrap().1;
        }
    }
    assert!((1..20).contains(&lost), "{lost} appends were lost");
    log.close().unwrap();
    check_mark(path);
}

#[test]
fn on_the_usual_file_system() {
    survives_crashes_and_notices_damage(tempfile::tempdir().unwrap().path());
}

#[test]
#[ignore = "needs root"]
fn on_ramfs() {
    let place = tempfile::tempdir().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            ramfs::mount_for_thread(place.path()).expect("the privilege to mount");
            let directory = Directory::open(&RealFiles, place.path()).unwrap();
            let file = directory.file("probe", OpenMode::CreateIfMissing).unwrap();
            let written =
                file.write_direct(AlignedBuffer::new(BLOCK_BYTES).unwrap().bytes_mut(), 0);
            assert_eq!(written.unwrap_err().kind(), ErrorKind::Unsupported);
            survives_crashes_and_notices_damage(&place.path().join("log"));
        });
    });
}
