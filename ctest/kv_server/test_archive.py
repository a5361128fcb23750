"""The archive under faults. A restored shard is judged by the client's own record."""

import os
import random
import re
import time
from contextlib import ExitStack, closing

import pytest
from fixture.archive import Archive, Writer, parse_time
from fixture.disks import Disk
from fixture.processes import CommandError, run, wait_for
from fixture.shard import PEER_PORT


@pytest.fixture
def archived(new_shard, directory):
    """Starts a shard, a client and an archiver."""
    with ExitStack() as stack:

        def start(path=directory / "archive", wrapper=(), **settings):
            shard = new_shard(**settings)
            writer = stack.enter_context(closing(Writer(shard)))
            archive = stack.enter_context(closing(Archive(shard, path)))
            archive.start(*wrapper)
            writer.await_writes(1)
            archive.await_time(time.time())
            return shard, writer, archive

        yield start


def faults(shard, archive, writer, choose):
    def kill(replica, is_wiped=False):
        replica.stop()
        if is_wiped:
            replica.wipe()
        writer.await_writes(50)

    def replace_member():
        replica = choose(shard.followers())
        shard.command("member", "remove", replica.name)
        kill(replica, is_wiped=True)
        address = f"{replica.host}:{PEER_PORT}"
        shard.command("member", "add", replica.name, address, "-o", shard.file)

    def kill_archiver():
        archive.close()
        writer.await_writes(50)
        archive.start()

    return [
        lambda: kill(shard.leader()),
        lambda: kill(choose(shard.replicas)),
        lambda: kill(choose(shard.replicas), is_wiped=True),
        lambda: shard.command("transfer", "--to", choose(shard.followers()).name),
        replace_member,
        kill_archiver,
    ]


def adopt(shard, writer):
    """Only a difference without a majority allows that. The sum is in no entry of the Raft log."""
    leader, (faulty, absent) = shard.leader(), shard.followers()
    leader.call("SET", "sum", 1111111111111111)
    leader.call("INCRBY", "sum", 1234567012345670)
    writer.await_writes(50)
    faulty.process.corrupt(b"2345678123456781", b"2345678123456782")
    absent.stop()
    shard.command("check", status=4)
    shard.command("snapshot", "-P", leader.name, "--adopt", "--yes")
    shard.start()
    wait_for("the adopted database", absent.snapshots_loaded)


def test_100_restores_keep_their_promise_after_faults(archived, seed):
    shard, writer, archive = archived(election_ms=None, log_disk_bytes="4 MiB")
    generator, began = random.Random(seed), time.time()
    strikes = faults(shard, archive, writer, generator.choice) * 2
    strikes.append(lambda: adopt(shard, writer))
    generator.shuffle(strikes)
    for strike in strikes:
        shard.heal()
        strike()
        shard.heal()
        writer.await_writes(200)
    ended = time.time()
    archive.await_time(ended)
    assert all("] compacted the log" in it.log.read_text() for it in shard.replicas)
    for finished in (writer, archive, shard):
        finished.close()
    assert re.findall(r"^\d+ +(\w+)", archive.command("verify"), re.MULTILINE).count("adoption")

    spans, refused = archive.spans(), 0
    for _ in range(100):
        moment = generator.randrange(int(began * 1000), int(ended * 1000)) / 1000 + 0.0005
        if any(first <= moment <= last + 0.001 for first, last in spans):
            assert archive.check_restore(moment, writer.writes) > moment - 15
            continue
        with pytest.raises(CommandError, match="has a gap"):
            archive.check_restore(moment, writer.writes)
        refused += 1
    print(f"{refused} of 100 times were in a gap\n{archive.command('list')}")
    assert refused < 30


def test_a_bad_write_is_found_and_undone_after_its_entry_was_compacted(archived):
    shard, writer, archive = archived(log_disk_bytes="4 MiB")
    writer.await_writes(20)
    writer.close()
    shard.leader().call("SET", "counter", "\x1b[2J garbage")
    archive.await_time(time.time())
    shard.compact()
    shown = run(shard.tool, "log", "show", archive.path, "--find", "garbage")
    assert r"\x1b[2J garbage" in shown
    entry = int(re.findall(r"(\d+) term", shown)[0])
    assert archive.restore("--entry", entry - 1)[0] == writer.writes[-1].counter

    # A compacted directory counts the slots from its own start.
    shard.leader().call("SET", "counter", "rubbish")
    archive.await_time(time.time())
    sources = (archive.path, shard.leader().data)
    lines = [run(shard.tool, "log", "show", it, "--find", "rubbish") for it in sources]
    assert lines[0].splitlines()[-1] == lines[1].splitlines()[-1]


def test_the_archive_of_makos_store_is_restored_to_a_time(archived):
    _, writer, archive = archived(server="KV_MAKO_SERVER")
    writer.await_writes(200)
    moment = time.time()
    archive.await_time(moment)
    writer.await_writes(10)
    assert archive.check_restore(moment, writer.writes) > moment - 15


def test_a_copy_by_rclone_of_a_growing_archive_restores(archived, program, directory):
    shard, writer, archive = archived()
    writer.await_writes(300)
    rclone = [program("rclone"), "--config", os.devnull, "copy", "--bwlimit", "500k"]
    before = archive.spans()[-1][1]
    copy = Archive(shard, directory / "copy")
    run(*rclone, archive.path, copy.path)
    assert archive.spans()[-1][1] > before, "the archive has not grown meanwhile"
    copy.check_restore(before + 0.0005, writer.writes)
    assert copy.spans()[0][1] >= before


def test_a_full_or_hung_destination_loses_no_second(archived, directory):
    if os.geteuid() != 0:
        pytest.skip("a file system of its own needs root")
    with closing(Disk(directory / "disk", 256)) as disk:
        shard, writer, archive = archived(disk.path / "archive")
        leader, moments = shard.leader(), []

        def outlast_a_gap():
            start = time.time()
            wait_for("12 s of writes", lambda: writer.writes[-1].sent > start + 12)
            moments.append(start + 6)

        disk.fill(1)
        archive.await_log("almost full")
        outlast_a_gap()
        disk.free()
        archive.await_time(time.time())
        with disk.frozen():
            outlast_a_gap()
        archive.await_time(time.time())
        assert len(archive.spans()) == 1 and shard.leader() is leader
        assert all(archive.check_restore(it, writer.writes) > it - 5 for it in moments)
        archive.close()


def test_a_clock_that_is_set_back_begins_a_new_chain(archived, program):
    _, writer, archive = archived(wrapper=["env", f"LD_PRELOAD={program('KV_FAST_CLOCK')}"])
    archive.close()
    acknowledged = writer.writes[-1].counter
    archive.start()
    archive.await_log("the clock of this machine was set back")
    wait_for("a second chain", lambda: len(archive.spans()) == 2)
    archive.command("status")
    assert 0 <= archive.restore("--chain", 1)[0] <= archive.restore()[0] >= acknowledged
    assert "the clock of this machine differs from that of" in archive.log.read_text()


def test_a_routine_backup_of_a_small_database_does_not_repeat_the_raft_log(archived):
    shard, writer, archive = archived()
    writer.await_writes(200)
    writer.close()
    archive.close()
    # A period of less than a day is also the time between two backups.
    archive.start(keep="5s")

    def second_backups():
        # The time of an idle shard advances only once a minute.
        shard.leader().call("SET", "other", 1)
        return list(archive.path.glob("*/000002_*.backup"))

    [backup] = wait_for("a second backup", second_backups)
    assert backup.stat().st_size < 20_000, "each of the writes has added 8,000 bytes"
    archive.await_time(moment := time.time())
    archive.check_restore(moment, writer.writes)


def test_an_archiver_that_was_away_too_long_reports_the_gap(archived):
    shard, writer, archive = archived(log_disk_bytes="4 MiB")
    archive.close()
    last, moment = archive.spans()[-1][1], time.time()
    entry = int(archive.command("list").split()[-1])

    def is_compacted():
        shard.compact()
        logs = [run(shard.tool, "log", "list", it.data) for it in shard.replicas]
        return all(int(re.findall(r"entries (\d+) to", it)[0]) > entry + 1 for it in logs)

    wait_for("the next entries to be compacted", is_compacted)
    archive.start()
    archive.await_time(time.time())
    assert "the replicas have compacted" in archive.log.read_text()
    with pytest.raises(CommandError) as refusal:
        archive.check_restore(moment + 0.001, writer.writes)
    nearest = [parse_time(it) for it in re.findall(r"--time (\S+)", str(refusal.value))]
    assert nearest == [last, archive.spans()[1][0]]
    for it in nearest:
        archive.check_restore(it + 0.0005, writer.writes)
