"""Disks that are small, full, frozen, slow or damaged."""

import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress

import pytest
from fixture.disks import MIB, Disk
from fixture.processes import CommandError, run, wait_for

VALUE = "x" * 30_000


@pytest.fixture
def on_disks(directory, new_shard):
    """Creates a shard with default settings, whose replicas take turns on `count` file systems."""
    with ExitStack() as stack:

        def create(mebibytes, count=3, root_percent=0, **settings):
            try:
                disks = [
                    Disk(directory / f"disk{it}", mebibytes, root_percent) for it in range(count)
                ]
            except (OSError, CommandError) as error:
                pytest.skip(f"a loop device needs root: {error}")
            for disk in disks:
                stack.enter_context(closing(disk))
            shard = new_shard(start=False, election_ms=None, busy_poll_us=None, **settings)
            # The replicas must end before their disks do.
            stack.enter_context(closing(shard))
            for position, replica in enumerate(shard.replicas):
                replica.disk = disks[position % count]
                replica.data = replica.disk.path / replica.name
            return shard

        yield create


@pytest.fixture
def preload(directory, program):
    """Lets files in `directory` disturb the syncs of a shard that has not been started."""

    def add_to(shard, *variables):
        for replica in shard.replicas:
            replica.slow = directory / f"{replica.name}.slow"
            replica.failing = directory / f"{replica.name}.failing"
            replica.command[:0] = [
                "env",
                f"LD_PRELOAD={program('KV_FAILING_SYNC')}",
                f"MAKO_RAFT_TEST_SLOW_SYNC={replica.slow}",
                f"MAKO_RAFT_TEST_FAILING_SYNC={replica.failing}",
                *variables,
            ]
        return shard

    return add_to


def slow_down(replica, milliseconds):
    replica.slow.write_bytes(bytes(milliseconds))


def disk_state(replica):
    return replica.status()["replica"]["disk"]["state"]


def term(replica):
    return replica.status()["replica"]["term"]


def overwrite(replica, mebibytes):
    """No write may be refused."""
    with closing(replica.connect()) as client:
        for _ in range(mebibytes * MIB // len(VALUE) // 64):
            assert client.pipeline(*[["SET", "key", VALUE]] * 64) == ["OK"] * 64


def write_twenty_disks(shard, directory, program):
    shard.heal()
    leader, away = shard.leader(), shard.followers()[0]
    overwrite(leader, 5 * 256)
    away.stop(signal.SIGTERM)
    overwrite(leader, 10 * 256)
    away.start()
    with ThreadPoolExecutor() as threads:
        writer = threads.submit(overwrite, leader, 5 * 256)
        shard.command("backup", "-o", directory / "backup")
        assert not writer.done()
        writer.result()
    run(program("KV_MAKO_RAFT"), "log", "verify", directory / "backup")
    shard.heal()
    shard.command("check")
    for replica in shard.replicas:
        replica.stop()
    shard.heal()


def test_twenty_times_the_size_of_each_disk_is_written(on_disks, directory, program):
    write_twenty_disks(on_disks(256), directory, program)


def test_twenty_times_the_size_of_a_shared_disk_is_written(on_disks, directory, program):
    write_twenty_disks(on_disks(256, count=1), directory, program)


def outgrow_the_disks(shard, stall_seconds):
    """Every write succeeds, although the database outgrows the space in between."""
    shard.heal()
    leader, followers = shard.leader(), shard.followers()
    # A leader that ran out of space just before the others would hand over.
    for replica in shard.replicas:
        replica.disk.fill(free_mebibytes=96 if replica is leader else 64)
    first_term, rounds = term(leader), 40

    def insert():
        number = 0
        while number < rounds:
            # The server drops a client that has waited for five seconds during the pause for a save.
            with closing(leader.connect()) as client, suppress(ConnectionError):
                client.socket.settimeout(None)
                while number < rounds:
                    requests = [["SET", f"{number}-{it}", VALUE] for it in range(64)]
                    assert client.pipeline(*requests) == ["OK"] * 64
                    number += 1

    def has_warned():
        return all("the disk is short of space" in it.log.read_text() for it in followers)

    with ThreadPoolExecutor() as threads:
        writer = threads.submit(insert)
        try:
            wait_for("the warning", has_warned)
            # The timeouts must pass.
            time.sleep(stall_seconds)
            assert "is short of disk space" in shard.command("status", status=1)
            assert not writer.done()
        finally:
            for replica in shard.replicas:
                replica.disk.free()
        writer.result(timeout=60)
    shard.heal()
    assert all("clock" not in it.log.read_text() for it in shard.replicas)
    assert (term(leader), len(leader.connect().scan())) == (first_term, 64 * rounds)


def test_a_database_that_outgrows_its_disks_waits_for_space(on_disks):
    outgrow_the_disks(on_disks(256), 0)


def test_a_host_that_executes_first_outlasts_its_submit_timeout_on_full_disks(on_disks):
    """This runs on the stand-in for Mako."""
    shard = on_disks(256, server="KV_MAKO_SERVER", submit_wait_ms=1000, queue_bytes="256 KiB")
    outgrow_the_disks(shard, int(os.environ.get("KV_STALL_SECONDS", "3")))


def insert(shard, keys):
    """Writes at full speed, to whichever replica leads."""
    requests = [["SET", key, os.urandom(len(VALUE) // 2).hex()] for key in keys]

    def is_written():
        with suppress(ConnectionError), closing(shard.leader().connect()) as client:
            client.socket.settimeout(60)
            return client.pipeline(*requests) == ["OK"] * len(requests)
        return False

    wait_for("the writes", is_written)


@pytest.mark.parametrize("mebibytes", [128, 256, 1024])
def test_a_database_grows_to_a_third_of_its_disks_during_slow_saves(on_disks, preload, mebibytes):
    shard = preload(on_disks(mebibytes), "MAKO_RAFT_TEST_ONLY_SNAPSHOTS=1")
    for replica in shard.replicas:
        slow_down(replica, 5000)
    shard.heal()
    keys = [f"{it:06}" for it in range(mebibytes * MIB // 3 // len(VALUE))]
    batches = [keys[it : it + 16] for it in range(0, len(keys), 16)]
    for number, batch in enumerate(batches):
        if number in (len(batches) // 3, len(batches) * 7 // 8):
            killed = shard.leader()
            killed.stop()
            killed.start()
        elif number == len(batches) * 3 // 4:
            with suppress(CommandError):
                shard.command("transfer", "--to", shard.followers()[0].name, "--timeout", 0)
        insert(shard, batch)

    def compactions():
        return [it.log.read_text().count("] compacted the log") for it in shard.replicas]

    before, deadline = compactions(), time.monotonic() + 120
    while any(now < then + 2 for now, then in zip(compactions(), before, strict=True)):
        assert time.monotonic() < deadline
        insert(shard, batches[0])
    for replica in shard.replicas:
        replica.slow.unlink()
    shard.heal()
    assert len(shard.leader().connect().scan()) == len(keys)
    shard.command("check")


def test_a_small_database_keeps_serving_beside_a_neighbour_that_takes_most_space(on_disks):
    shard = on_disks(1100)
    shard.heal()
    overwrite(shard.leader(), 64)
    for replica in shard.replicas:
        replica.disk.fill(free_mebibytes=100)
    insert(shard, ["key"])
    overwrite(shard.leader(), 400)
    shard.heal()


def test_the_blocks_that_are_kept_for_root_do_not_count(on_disks):
    shard = on_disks(256, count=1, root_percent=50)
    shard.heal()
    assert shard.leader().status()["replica"]["disk_left"]["bytes"] < 128 * MIB


def test_a_lack_of_inodes_counts_as_a_lack_of_space(on_disks):
    shard = on_disks(64)
    shard.heal()
    full, files = shard.followers()[0], []
    with suppress(OSError):
        while True:
            (file := full.disk.path / str(len(files))).touch()
            files.append(file)
    leader = shard.leader()

    def is_short():
        return leader.call("SET", "key", VALUE * 4) and disk_state(full) == "short_of_space"

    wait_for("the judgement", is_short)
    overwrite(leader, 4)
    for file in files:
        file.unlink()
    shard.heal()
    shard.command("check")


def test_a_full_leader_hands_over_and_stays_running(on_disks):
    shard = on_disks(256)
    shard.heal()
    full = shard.leader()
    overwrite(full, 2)
    full.disk.fill(free_mebibytes=1)
    wait_for("the judgement", lambda: disk_state(full) == "short_of_space")
    overwrite(shard.leader(other_than=full), 512)
    refusal = shard.command("transfer", "--to", full.name, "--timeout", 1, status=3)
    assert f"{full.name} is short of disk space" in refusal
    full.disk.free()
    shard.heal()
    shard.command("check")


def test_a_leader_with_a_frozen_disk_is_told_that_it_may_not_lead(on_disks):
    shard = on_disks(64)
    shard.heal()
    frozen = shard.leader()
    client = frozen.connect()
    # A disk that has been quick is written by the event loop itself.
    for _ in range(200):
        client.call("INCR", "n")
    with frozen.disk.frozen():
        client.send(["INCR", "n"])
        assert shard.leader(other_than=frozen).call("INCR", "n") in (201, 202)
        wait_for("the old leader", lambda: "role:master" not in str(frozen.call("INFO")))
    shard.heal()
    shard.command("transfer", "--to", frozen.name)
    assert shard.leader() is frozen


def test_an_idle_follower_with_a_frozen_disk_does_not_count(on_disks):
    shard = on_disks(64)
    shard.heal()
    frozen, other = shard.followers()
    with frozen.disk.frozen():
        wait_for("the judgement", lambda: disk_state(frozen) == "hung")
        assert f"{frozen.name} has a disk that does not finish" in shard.command("status", status=3)
        assert "does not finish" in shard.command("transfer", "--to", frozen.name, status=1)
        assert "Do not stop" in shard.command("drain", "-P", other.name, "--timeout", 1, status=3)
    shard.heal()


def test_a_leader_with_a_slow_disk_hands_over(new_shard, preload):
    shard = preload(new_shard(start=False, preferred_leader="s0p0"))
    shard.heal()
    slow = shard.replicas[0]
    shard.command("transfer", "--to", slow.name)
    slow_down(slow, 200)
    shard.leader(other_than=slow)
    shard.heal()
    status = shard.command("status")
    assert "p0 has a slow disk, where a sync takes 2" in status
    assert "leadership avoids p0" in status


def test_a_follower_whose_syncs_outlast_the_election_timeout_elects_a_leader(new_shard, preload):
    shard = preload(new_shard(start=False, election_ms=None))
    shard.heal()
    leader, slow = shard.leader(), shard.followers()[0]
    slow_down(slow, 700)
    wait_for("the judgement", lambda: leader.call("INCR", "n") and disk_state(slow) == "slow")
    shard.command("status", "--wait", 30)
    leader.stop()
    insert(shard, ["key"])


def test_a_pipeline_of_large_writes_shares_its_syncs(new_shard, preload):
    shard = preload(new_shard(start=False))
    shard.heal()
    leader = shard.leader()
    for replica in shard.replicas:
        slow_down(replica, 50)
    before = leader.status()["replica"]["commit_index"]
    assert leader.connect().pipeline(*[["SET", "key", VALUE]] * 200) == ["OK"] * 200
    assert leader.status()["replica"]["commit_index"] - before < 50


def test_a_failed_sync_of_a_snapshot_reaches_the_judgement(new_shard, preload):
    shard = preload(new_shard(start=False), "MAKO_RAFT_TEST_ONLY_SNAPSHOTS=1")
    shard.heal()
    failing = shard.followers()[0]
    failing.failing.touch()
    shard.command("snapshot", "-P", failing.name, status=1)
    assert f"{failing.name} has a damaged disk" in shard.command("status", status=3)
    shard.heal()


def test_the_deleted_snapshots_of_an_idle_shard_are_replaced(new_shard):
    shard = new_shard(log_disk_bytes="1 MiB")
    shard.heal()
    shard.leader().call("SET", "kept", "1")
    shard.compact()
    shard.heal()
    for replica in shard.replicas:
        for part in replica.data.glob("group-0/state-*-p0"):
            part.unlink(missing_ok=True)
    wait_for("new files", lambda: all(any(it.data.glob("*/state-*-p0")) for it in shard.replicas))
    shard.heal()
    for replica in shard.replicas:
        replica.stop()
    shard.heal()
    assert shard.leader().call("GET", "kept") == b"1"


@pytest.mark.parametrize("reader", ["follower", "backup"])
def test_damage_counts_as_soon_as_a_reader_meets_it(new_shard, directory, reader):
    shard = new_shard(log_memory_bytes="16 MiB", long_replay_ms=0)
    shard.heal()
    damaged, (wiped, other) = shard.leader(), shard.followers()
    overwrite(damaged, 64)
    with (damaged.data / "group-0/segment-0000000002.log").open("r+b") as segment:
        segment.seek(MIB)
        segment.write(b"damage")
    shard.command("status")
    if reader == "follower":
        wiped.stop()
        wiped.wipe()
        wiped.start()
        wait_for("the read", lambda: disk_state(damaged) == "damaged")
        # It hands over to the replica that can read those entries.
        assert shard.leader(other_than=damaged) is other
    else:
        shard.command("backup", "-P", damaged.name, "-o", directory / "backup", status=1)
    assert f"{damaged.name} has a damaged disk" in shard.command("status", status=3)
    assert "Do not stop" in shard.command("status", "--can-stop", other.name, status=3)
