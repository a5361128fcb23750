//! Saves that fail, in the host or on a full disk.

use harness::lines::{with_lines, LINES};

use super::cluster::{files, Cluster, Options, IN_MEMORY, ON_DISK};
use super::host::Call;

#[test]
fn a_save_that_fills_the_disk_leaves_no_file_and_is_retried_without_new_logs() {
    with_lines(|| {
        let cluster =
            Cluster::new(Options { processes: 1, can_pause: true, ballast: 1 << 20, ..ON_DISK });
        let (host, disk) = (cluster.host(0), cluster.disk(0));
        let blocked = host.block_next(Call::Save);
        cluster.work_until(|| host.count(Call::Save) == 1);
        // The other two parts fit.
        cluster.wait_until(|| disk.used_bytes() > 2 << 20);
        disk.set_capacity(Some(disk.used_bytes() + (700 << 10)));
        drop(blocked);

        let line = LINES.wait(log::Level::Warn, "/data/0/group-0", 1).remove(0);
        assert!(line.contains("free space") && !line.contains("restart"), "{line}");
        cluster.wait_until(|| files(disk, "state-").is_empty());
        disk.set_capacity(None);
        cluster.wait_until(|| cluster.status(0).snapshot.stored.is_some());
        cluster.finish();
    });
}

#[test]
fn the_last_clean_database_gets_no_leadership_while_its_saves_fail() {
    let mut cluster = Cluster::compacted_without_last(IN_MEMORY);
    let host = cluster.host(1).clone();
    let before = host.calls().len();
    let failing = host.clone();
    host.on_next(Call::Save, move || {
        failing.on_next(Call::Save, || Err("the second failure".into()));
        Err("the first failure".into())
    });
    cluster.prefer(1);
    cluster.wait_until(|| host.count(Call::Gained) == 1);
    assert_eq!(host.calls()[before..], [Call::Save, Call::Save, Call::Save, Call::Gained]);
    cluster.start(2);
    cluster.assert_converges();
    cluster.finish();
}
