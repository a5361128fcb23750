//! The commands `backup` and `restore`.

use std::fs;
use std::io::{Read, Write};
use std::process::Stdio;

use crate::shard::{Plan, Storage, MIB};
use crate::soak::backups;

cases! {
    backups_on_disk_restore_to_a_replay_of_the_log,
    backups_in_memory_restore_to_a_replay_of_the_log,
    a_stopped_replica_is_restored_through_a_pipe_and_does_not_mix_with_its_old_shard,
    a_replica_starts_during_its_backup_but_not_during_a_restore,
    without_snapshots_a_backup_needs_the_whole_log,
    a_backup_does_not_wait_for_delivery,
    replicas_continue_after_their_spares_are_deleted,
}

fn backups_on_disk_restore_to_a_replay_of_the_log(plan: Plan) {
    backups::run(plan, 3);
}

fn backups_in_memory_restore_to_a_replay_of_the_log(plan: Plan) {
    backups::run(plan.storage(Storage::Memory), 3);
}

fn a_stopped_replica_is_restored_through_a_pipe_and_does_not_mix_with_its_old_shard(plan: Plan) {
    let mut shard = plan.start_compacted();
    shard.converge();
    let tables = shard[0].tell("")["tables"].clone();
    shard.all().for_each(|i| shard[i].shut_down());
    shard.tool(0, "backup -r p2.data -o good", 0);
    assert!(shard.tool(0, "backup -r p2.data -o good", 1).contains("good already exists"));
    assert!(shard.tool(0, "log verify good", 0).contains("intact"));

    let restore = "restore -f shard.yml -P localhost -r";
    assert!(shard.tool(0, &format!("{restore} p1.data good"), 1).contains("is not empty"));
    let mut bytes = fs::read(shard.path("good")).unwrap();
    let late = bytes.len() - 100;
    bytes[late] ^= 1;
    fs::write(shard.path("bad"), bytes).unwrap();
    assert!(shard.tool(0, "log verify bad", 1).contains("damaged at byte"));
    for source in ["bad", "-"] {
        let mut command = shard.tool_command(0, &format!("{restore} new {source}"));
        let output = command.stdin(fs::File::open(shard.path("bad")).unwrap()).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains("damaged at byte"), "{output:?}");
        assert!(!output.status.success() && !shard.path("new").exists());
    }

    fs::remove_dir_all(shard[0].data_dir()).unwrap();
    let backup = shard.tool_command(0, "backup -r p2.data -o -").stdout(Stdio::piped()).spawn();
    let mut backup = backup.unwrap();
    let mut command = shard.tool_command(0, &format!("{restore} localhost.data -"));
    assert!(command.stdin(backup.stdout.take().unwrap()).status().unwrap().success());
    assert!(backup.wait().unwrap().success());
    shard.start(0);
    shard.start(1);
    shard.await_log(1, "the lineages are unrelated");
    shard.wait("the restored database", || shard[0].tell("")["tables"] == tables);
    assert_eq!(shard[0].part(|it| it.replica).voters, ["localhost"]);
}

fn a_replica_starts_during_its_backup_but_not_during_a_restore(plan: Plan) {
    let mut shard = plan.replicas(1).unset(&["log_disk_bytes"]).start();
    shard.await_commits(MIB);
    shard.converge();
    shard[0].shut_down();
    // The pipe is too small for the backup, so the command waits with the directory open.
    let mut command = shard.tool_command(0, "backup -r localhost.data -o -");
    let mut backup = command.stdout(Stdio::piped()).spawn().unwrap();
    let (mut pipe, mut bytes) = (backup.stdout.take().unwrap(), vec![0]);
    pipe.read_exact(&mut bytes).unwrap();
    shard.start(0);
    shard.leader();
    pipe.read_to_end(&mut bytes).unwrap();
    assert!(backup.wait().unwrap().success());

    shard[0].wipe();
    let mut command =
        shard.tool_command(0, "restore -f shard.yml -P localhost -r localhost.data -");
    let mut restore = command.stdin(Stdio::piped()).spawn().unwrap();
    restore.stdin.as_mut().unwrap().write_all(&bytes[..bytes.len() / 2]).unwrap();
    restore.kill().unwrap();
    restore.wait().unwrap();
    let error = shard.failed_start(0);
    assert!(error.contains("a restore is running or was interrupted"), "{error}");
}

fn without_snapshots_a_backup_needs_the_whole_log(plan: Plan) {
    let plan = plan.storage(Storage::Memory).knobs("parts=0 history=1").rate(20);
    let mut shard = plan.clone().start();
    shard.await_commits(MIB / 8);
    shard.converge();
    assert!(shard.tool(1, "backup -f shard.yml -P p1 -o whole", 0).contains("no snapshot"));
    backups::check(&plan, &shard, ("whole", 0), 1);

    shard.tell_all("rate=200");
    shard.await_compaction();
    let text = shard.tool(1, "backup -f shard.yml -P p1 -o second", 1);
    assert!(
        text.contains("no complete backup is possible") && text.contains("callbacks"),
        "{text}"
    );
    let mut names = fs::read_dir(shard.path("")).unwrap().flatten().map(|file| file.file_name());
    assert!(!names.any(|name| name.to_string_lossy().starts_with("second")));
}

fn a_backup_does_not_wait_for_delivery(plan: Plan) {
    let plan = plan.knobs("history=1").unset(&["log_disk_bytes", "log_memory_bytes"]);
    let mut shard = plan.clone().start();
    let [leader, stuck, _] = shard.roles();
    shard[stuck].tell("hold_apply=1");
    shard.await_commits(8 * MIB);
    shard.stop_load();
    let logs = shard[leader].get("logs");
    assert!(!shard
        .tool(stuck, "backup -f shard.yml -o backup --timeout 30", 0)
        .contains("warning"));
    shard[stuck].tell("hold_apply=0");
    backups::check(&plan, &shard, ("backup", logs), 1);
}

fn replicas_continue_after_their_spares_are_deleted(plan: Plan) {
    let mut shard = plan.start_compacted();
    for _ in 0..3 {
        shard.wait("a spare to delete", || {
            // The replica may have taken one meanwhile.
            let spares = shard.up().flat_map(|replica| replica.files("spare"));
            spares.filter(|file| fs::remove_file(file).is_ok()).count() > 0
        });
        shard.await_commits(2 * MIB);
    }
    shard.restart_all();
    shard.converge();
}
