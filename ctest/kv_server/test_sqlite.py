"""examples/sqlite, as a host with its own files."""

import os
import random
import signal
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from datetime import UTC, datetime

import pytest
from fixture.archive import Archive
from fixture.disks import Disk
from fixture.processes import CommandError, run, wait_for
from fixture.sqlite import ACCOUNTS, BALANCE, SqlShard, Tellers, create_bank


@pytest.fixture
def sql_shard(directory, program):
    """Creates a shard that is not started, with default settings and optionally on small disks."""
    with ExitStack() as stack:

        def create(server="KV_SERVER", mebibytes=None, **settings):
            shard = SqlShard(directory, program(server), program("KV_MAKO_RAFT"), settings)
            for replica in shard.members if mebibytes else []:
                try:
                    disk = Disk(directory / f"{replica.name}-disk", mebibytes)
                except (OSError, CommandError) as error:
                    pytest.skip(f"a loop device needs root: {error}")
                replica.disk = stack.enter_context(closing(disk))
                replica.data = disk.path / replica.name
            return stack.enter_context(closing(shard))

        yield create


def import_bank(shard, megabytes):
    create_bank(shard.members[0].database, megabytes)
    shard.create_from("import", "--slots", 1)


def check_bank(shard, megabytes, acknowledged=()):
    for replica in shard.members:
        assert replica.number("SELECT sum(balance) FROM accounts") == ACCOUNTS * BALANCE
        assert replica.number("SELECT sum(length(contents)) FROM documents") == megabytes * 10**6
        ids = replica.execute("SELECT id FROM transfers")["rows"]
        assert set(acknowledged) <= {int(row[0]) for row in ids}
    shard.command("check")


def test_an_existing_database_is_imported_backed_up_and_revived(sql_shard, directory):
    shard = sql_shard()
    first = shard.members[0]
    create_bank(first.database, 2)
    start = ["env", f"MAKO_RAFT_DATA_DIR={directory / 'unused'}", *first.command, first.database]
    assert "mako-raft import --slots 1`" in run(*start, f"{first.host}:1024", status=1)
    into_first = ["-P", first.name, "-r", first.data, "--slots"]
    assert "would look complete" in shard.command("import", *into_first, 0, status=2)
    assert "each of its 1 partitions" in shard.command("import", *into_first, "1,1", status=2)
    shard.create_from("import", "--slots", 1)
    assert "is not empty" in shard.command("import", *into_first, 1, status=1)
    shard.command("backup", "-o", directory / "backup")
    assert first.number("SELECT count(*) FROM transfers") == 0

    shard.wipe()
    shard.create_from("restore", directory / "backup")
    with closing(Tellers(shard, 4)) as tellers:
        tellers.await_transfers(100)
    check_bank(shard, 2, tellers.acknowledged)

    # Only the first replica's file outlives the data directories.
    shard.close()
    for replica in shard.members[1:]:
        replica.wipe()
    first.data.rename(directory / "lost")
    advice = run(*start, f"{first.host}:1024", status=1)
    shard.create_from("import", "--slots", advice.split("--slots ")[1].split("`")[0])
    check_bank(shard, 2, tellers.acknowledged)
    assert [it.stop(signal.SIGTERM) for it in shard.members] == [0, 0, 0]


def test_sql_has_the_same_effect_on_every_replica(sql_shard):
    shard = sql_shard()
    shard.heal()
    leader, (follower, late) = shard.leader(), shard.followers()
    late.stop()
    schema = "CREATE TABLE t(a UNIQUE, at DEFAULT (strftime('%J', 'now')))"
    assert leader.execute(schema) == {"rows": []}
    quoted = leader.execute("""INSERT INTO t(a) VALUES ('"\\' || char(10)) RETURNING a, NULL""")
    assert quoted == {"rows": [['"\\\n', None]]}
    for number, refused in enumerate([
        "INSERT OR ROLLBACK INTO t(a) VALUES (0)",
        "INSERT INTO t(a) VALUES ('half'); INSERT INTO absent VALUES (1)",
        "INSERT INTO t(a) VALUES (random())",
        "UPDATE _raft SET slot = 0",
        "DROP TABLE _RAFT",
        "COMMIT",
        "PRAGMA journal_mode = off",
        "CREATE TEMP TABLE x(a)",
        "ATTACH ':memory:' AS x",
        "VACUUM",
        "SELECT 1; DELETE FROM t",
    ]):  # fmt: skip
        assert "rows" in leader.execute(f"INSERT INTO t(a) VALUES ({number})")
        assert "error" in leader.execute(refused), refused
    assert leader.name in follower.execute("DELETE FROM t")["error"]
    # It replays all these logs in one batch.
    shard.heal()
    assert late.number("SELECT count(*) FROM t") == 12
    assert late.number("SELECT 86400 * (julianday() - max(at)) BETWEEN 0 AND 300 FROM t") == 1
    shard.command("check")


def test_an_import_of_300_mb_survives_100_faults(sql_shard, directory, seed):
    shard, backup = sql_shard(mebibytes=1500, log_disk_bytes="1MiB"), directory / "backup"
    create_bank(shard.members[0].database, 300)
    shard.create_from("import", "--slots", 1)
    generator, acknowledged = random.Random(seed), []

    def crash(*replicas):
        for replica in replicas:
            replica.stop()
        for replica in replicas:
            replica.disk.cut_power()

    def back_up():
        backup.unlink(missing_ok=True)
        shard.command("backup", "-o", backup)

    def restore():
        back_up()
        shard.wipe()
        shard.create_from("restore", backup)

    def strike(fault, victim):
        if fault == "crash":
            crash(victim)
        elif fault == "crash all":
            crash(*shard.members)
        elif fault == "transfer":
            shard.command("transfer", "--to", victim.name)
        elif fault == "backup":
            back_up()
        else:
            victim.stop()
            victim.wipe()
        if fault == "crash in load":
            victim.start()
            wait_for("a load", victim.database.with_suffix(".db.load").exists)
            crash(victim)

    restore()
    check_bank(shard, 300)
    counts = {
        "crash": 50,
        "crash all": 15,
        "transfer": 17,
        "backup": 6,
        "wipe": 6,
        "crash in load": 3,
    }
    faults = [fault for fault, count in counts.items() for _ in range(count)]
    generator.shuffle(faults)
    for part in range(3):
        with closing(Tellers(shard, 4, note_bytes=500)) as tellers:
            for fault in faults[part::3]:
                tellers.await_transfers(generator.randint(1, 100))
                strike(fault, generator.choice(shard.members))
                shard.heal()
                for replica in shard.members:
                    assert replica.number("SELECT sum(balance) FROM accounts") == ACCOUNTS * BALANCE
        acknowledged += tellers.acknowledged
        check_bank(shard, 300, acknowledged)
        restore()
    check_bank(shard, 300, acknowledged)
    wait_for("the copies to go", lambda: not any(it.snapshot_files() for it in shard.members))
    assert all(it.disk_bytes() < 30 * 10**6 for it in shard.members)
    assert all("] compacted the log" in it.log.read_text() for it in shard.members)
    crash(*shard.members)
    shard.heal()
    check_bank(shard, 300, acknowledged)
    print(f"{len(acknowledged)} acknowledged transfers")


def test_it_is_archived_and_restored_to_a_time(sql_shard, directory):
    shard = sql_shard()
    import_bank(shard, 5)
    with closing(Archive(shard, directory / "archive")) as archive:
        archive.start()
        with closing(Tellers(shard, 4)) as tellers:
            archive.await_time(time.time())
            tellers.await_transfers(500)
            acknowledged = list(tellers.acknowledged)
            archive.await_time(time.time() + 2)
            good = datetime.now(UTC).isoformat(timespec="milliseconds")
            assert "rows" in shard.leader().execute("DELETE FROM accounts")
            archive.await_time(time.time())
    shard.wipe()
    shard.create_from("restore", archive.path, "--time", good)
    check_bank(shard, 5, acknowledged)


def test_a_database_too_large_for_a_snapshot_is_reported(sql_shard):
    shard = sql_shard(mebibytes=100)
    import_bank(shard, 1)
    leader = shard.leader()
    for _ in range(60):
        assert "rows" in leader.execute("INSERT INTO documents VALUES (zeroblob(1000000))")
    wait_for("no source", lambda: leader.status()["snapshot"]["sources"] == 0)
    assert "cannot save a snapshot" in shard.command("status", status=3)
    assert all("would not fit in raft.data_dir" in it.log.read_text() for it in shard.members)
    with closing(Tellers(shard, 4, note_bytes=100)) as tellers:
        tellers.await_transfers(1000)


def test_a_host_that_never_reports_its_files_is_warned(sql_shard):
    shard = sql_shard("SQLITE_SILENT", log_disk_bytes="1MiB")
    import_bank(shard, 1)
    with closing(Tellers(shard, 4, note_bytes=30_000)):
        for replica in shard.members:
            wait_for("the warning", lambda it=replica: "call set_persisted" in it.log.read_text())


def test_64_clients_share_transactions(sql_shard, program):
    """It also prints the rates, for SQLITE_SECONDS each. They depend on the disk, and are not judged."""
    shard = sql_shard()
    import_bank(shard, 1)
    seconds = float(os.environ.get("SQLITE_SECONDS", "1"))
    for server in ("KV_SERVER", "SQLITE_UNBATCHED"):
        shard.close()
        for replica in shard.members:
            replica.command[0] = program(server)
        shard.heal()
        with closing(Tellers(shard, 64)) as tellers:
            tellers.await_transfers(500)
            before = len(tellers.acknowledged)
            time.sleep(seconds)
            print(f"{server}: {(len(tellers.acknowledged) - before) / seconds:.0f} transfers/s")
        check_bank(shard, 1, tellers.acknowledged)


def test_copies_are_private_and_other_machines_are_served_only_by_choice(
    sql_shard: Callable[..., SqlShard],
) -> None:
    os.umask(0o022)
    shard = sql_shard()
    first = shard.members[0]
    create_bank(first.database, 1)
    first.database.chmod(0o600)
    start = [*first.command, first.database, "192.0.2.1:1024"]
    assert "add --no-password" in run(*start, status=1)
    assert "Cannot assign" in run(*start, "--no-password", status=1)
    shard.create_from("import", "--slots", 1)
    check_bank(shard, 1)
    files = [path for it in shard.members for path in it.data.parent.glob(f"{it.name}.db*")]
    assert len(files) >= 3 and {path.stat().st_mode & 0o777 for path in files} == {0o600}
