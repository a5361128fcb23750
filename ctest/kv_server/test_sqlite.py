"""examples/sqlite, as a host with its own files."""

import json
import os
import random
import shutil
import signal
import sqlite3
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime

import pytest
from fixture.archive import Archive
from fixture.disks import Disk
from fixture.processes import CommandError, run, wait_for
from fixture.sqlite import ACCOUNTS, BALANCE, SqlShard, Tellers, create_bank
from random_sql import random_sql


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


def create_file(path, script):
    with closing(sqlite3.connect(path)) as database:
        database.executescript(script)


def answers_in_the_tester(program, lines, *file):
    result = subprocess.run(
        [program("SQLITE_TESTER"), *file],
        input="\n".join(lines).encode(errors="surrogateescape"),
        capture_output=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr.decode()
    return [json.loads(line) for line in result.stdout.decode().split("\n")[:-1]]


FULL_TEXT = """
    CREATE TABLE notes(body);
    CREATE VIRTUAL TABLE words USING fts5(body);
    CREATE TRIGGER feed AFTER INSERT ON notes BEGIN INSERT INTO words VALUES (new.body); END;
    CREATE VIRTUAL TABLE stale USING fts4(body, content=notes);
    INSERT INTO notes VALUES ('first');
    CREATE TABLE tickets(id INTEGER PRIMARY KEY AUTOINCREMENT);
    INSERT INTO sqlite_sequence VALUES ('tickets', 9223372036854775807);
"""
COUNT_UP = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)"
# Each line with its rows, or with a part of its error. With None, the versions of SQLite differ.
DIFFICULT_SQL = [
    ("INSERT INTO notes VALUES ('second')", "no such module: fts5"),
    ("INSERT INTO stale(stale) VALUES ('integrity-check')", "no such module: fts4"),
    ("DROP TRIGGER feed; INSERT INTO notes VALUES ('second')", []),
    ("INSERT INTO tickets DEFAULT VALUES", "full"),
    ("INSERT INTO notes(rowid) VALUES (9223372036854775807), (NULL)", "row id is too large"),
    ("SELECT value FROM json_each('[7]')", [["7"]]),
    ("SELECT x'ff00', CAST(x'ffc3a9' AS TEXT)", [[{"hex": "ff00"}, "\ufffd\xe9"]]),
    ("CREATE TABLE parents(id INTEGER PRIMARY KEY); CREATE TABLE a(p REFERENCES parents)", []),
    ("CREATE TABLE b(p REFERENCES parents DEFERRABLE INITIALLY DEFERRED)", []),
    ("INSERT INTO a VALUES (1)", "FOREIGN KEY"),
    ("INSERT INTO b VALUES (1)", "FOREIGN KEY"),
    ("INSERT INTO b VALUES (1); INSERT INTO parents VALUES (1)", []),
    ("CREATE TABLE c(a, r DEFAULT (random())); INSERT INTO c(a) VALUES (1)", "would differ"),
    ("INSERT INTO notes VALUES (sqlite_source_id())", "would differ"),
    ("INSERT INTO notes SELECT count(*) FROM dbstat", "no such table"),
    ("INSERT INTO notes VALUES (zeroblob(20000000))", "too big"),
    ("CREATE TABLE copy(slot, id); INSERT INTO copy SELECT * FROM _raft", None),
    # The order of the rows shows the index, which follows from the statistics in the file.
    ("CREATE TABLE p(x, y); CREATE INDEX px ON p(x); CREATE INDEX py ON p(y)", []),
    ("INSERT INTO p VALUES (1, 2), (2, 1); ANALYZE p", []),
    ("UPDATE sqlite_stat1 SET stat = iif(idx = 'px', '9999 9999', '9999 1')", []),
    ("SELECT x FROM p WHERE x IN (1, 2) AND y IN (1, 2)", [["2"], ["1"]]),
    ("UPDATE sqlite_stat1 SET stat = iif(idx = 'py', '9999 9999', '9999 1')", []),
    ("SELECT x FROM p WHERE x IN (1, 2) AND y IN (1, 2)", [["1"], ["2"]]),
    ("DELETE FROM notes\0 WHERE 0", "NUL"),
    ("SELECT count(*) FROM notes", [["2"]]),
]


def check_answer(sql, answer, expected):
    if isinstance(expected, str):
        assert expected in answer.get("error", ""), (sql, answer)
    elif expected is not None:
        assert answer == {"rows": expected}, sql


def test_difficult_sql_passes_the_tester(program, directory):
    create_file(directory / "a.db", FULL_TEXT)
    answers = answers_in_the_tester(program, [sql for sql, _ in DIFFICULT_SQL], directory / "a.db")
    for (sql, expected), answer in zip(DIFFICULT_SQL, answers, strict=True):
        check_answer(sql, answer, expected)


def test_difficult_sql_stops_no_replica_whatever_it_has_done_before(sql_shard):
    shard = sql_shard()
    create_file(shard.members[0].database, FULL_TEXT)
    shard.create_from("import", "--slots", 1)
    shard.command("check")
    shard.followers()[0].stop()
    shard.heal()
    endless = [
        (f"INSERT INTO notes {COUNT_UP} SELECT max(i) FROM n", "takes too long"),
        (f"{COUNT_UP} SELECT zeroblob(100000) FROM n", "longer than 16 MiB"),
    ]
    for sql, expected in DIFFICULT_SQL + endless:
        check_answer(sql, shard.leader().execute(sql), expected)
    shard.close()
    shard.heal()
    assert [it.number("SELECT value FROM json_each('[7]')") for it in shard.members] == [7] * 3
    assert [it.number("SELECT count(*) FROM notes") for it in shard.members] == [2] * 3
    shard.command("check")


def test_random_sql_passes_the_tester(program, seed):
    for number in range(int(os.environ.get("SQLITE_SEEDS", "3"))):
        print(f"SQL seed {seed + number}")
        answers = answers_in_the_tester(program, random_sql(seed + number, 250))
        assert 25 < sum("rows" in answer for answer in answers) < 240


def test_random_sql_leaves_equal_databases_through_restarts_and_rebuilds(sql_shard, seed):
    shard, generator = sql_shard(), random.Random(seed)
    shard.heal()
    lines = random_sql(seed, 900)
    for part in range(6):
        leader, victim = shard.leader(), generator.choice(shard.followers())
        victim.stop()
        for line in lines[150 * part : 150 * (part + 1)]:
            leader.execute(line)
        if part % 2 == 1:
            victim.wipe()
        shard.heal()
        shard.command("check")
        generator.choice(shard.members).stop()
        shard.heal()
    assert not any("stopped itself" in it.log.read_text() for it in shard.members)


def test_a_full_disk_stops_the_replica_instead_of_refusing_the_sql(sql_shard):
    shard = sql_shard(mebibytes=100)
    import_bank(shard, 1)
    fill = f"INSERT INTO documents {COUNT_UP} SELECT zeroblob(1000000) FROM n LIMIT 120"
    with suppress(ConnectionError):
        assert shard.leader().execute(fill)["may_commit"]
    for replica in shard.members:
        replica.await_failure("disk I/O error")


def test_files_that_do_not_belong_to_the_data_directory_are_refused(sql_shard, directory):
    shard = sql_shard()
    first, second = shard.members[:2]

    def refusal(replica):
        start = ["env", f"MAKO_RAFT_DATA_DIR={replica.data}", *replica.command, replica.database]
        return run(*start, f"{replica.host}:{replica.port}", status=1)

    # The file is filled between the first start and the creation of the shard.
    first.start()
    wait_for("the id", (first.data / "FILES_ID").exists)
    first.stop(signal.SIGTERM)
    create_bank(first.database, 1)
    assert "mako-raft import --slots 1`" in refusal(first)
    shutil.rmtree(first.data)
    shard.create_from("import", "--slots", 1)
    shard.command("backup", "-o", directory / "backup")
    assert [it.stop(signal.SIGTERM) for it in shard.members] == [0, 0, 0]
    shutil.copy(first.database, directory / "old.db")

    shutil.rmtree(first.data)
    shard.command("restore", "-P", first.name, "-r", first.data, directory / "backup")
    assert "do not belong to the data directory" in refusal(first)

    shard.wipe()
    shard.create_from("restore", directory / "backup")
    assert "rows" in shard.leader().execute("DELETE FROM accounts")
    second.stop(signal.SIGTERM)
    shutil.copy(directory / "old.db", second.database)
    assert "do not belong to the data directory" in refusal(second)
    for path in directory.glob(f"{second.name}.db*"):
        path.unlink()
    shard.heal()
    assert second.number("SELECT count(*) FROM accounts") == 0


def test_a_file_of_the_last_release_opens_and_one_with_the_highest_row_id_does_not(
    program, directory
):
    old = "CREATE TABLE t(a); INSERT INTO t VALUES (5); CREATE TABLE _raft AS SELECT 9 AS slot"
    create_file(directory / "old.db", old)
    assert answers_in_the_tester(program, ["SELECT a FROM t"], directory / "old.db") == [
        {"rows": [["5"]]}
    ]
    create_file(directory / "a.db", f"CREATE TABLE t(a); INSERT INTO t(rowid) VALUES ({2**63 - 1})")
    with pytest.raises(AssertionError, match="highest possible row id"):
        answers_in_the_tester(program, ["SELECT 1"], directory / "a.db")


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
