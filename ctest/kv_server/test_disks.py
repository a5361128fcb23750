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

        def create(mebibytes, count=3, **settings):
            try:
                disks = [Disk(directory / f"disk{it}", mebibytes) for it in range(count)]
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
    for replica in shard.replicas:
        replica.disk.fill(free_mebibytes=64)
    leader = shard.leader()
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
        return any("the disk is short of space" in it.log.read_text() for it in shard.replicas)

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
    assert (term(leader), len(leader.connect().scan())) == (first_term, 64 * rounds)


def test_a_database_that_outgrows_its_disks_waits_for_space(on_disks):
    outgrow_the_disks(on_disks(256), 0)


def test_a_host_that_executes_first_outlasts_its_submit_timeout_on_full_disks(on_disks):
    """This runs on the stand-in for Mako."""
    shard = on_disks(256, server="KV_MAKO_SERVER", submit_wait_ms=1000, queue_bytes="256 KiB")
    outgrow_the_disks(shard, int(os.environ.get("KV_STALL_SECONDS", "3")))


def test_a_full_leader_hands_over_and_stays_running(on_disks):
    shard = on_disks(256)
    shard.heal()
    full = shard.leader()
    overwrite(full, 20)
    full.disk.fill(free_mebibytes=1)
    wait_for("the judgement", lambda: disk_state(full) == "short_of_space")
    overwrite(shard.leader(other_than=full), 512)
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
        assert "Do not stop" in shard.command("drain", "-P", other.name, "--timeout", 1, status=3)
    shard.heal()


def test_a_leader_with_a_slow_disk_hands_over(new_shard, directory, program):
    shard = new_shard(start=False, preferred_leader="s0p0")
    for replica in shard.replicas:
        trigger = f"MAKO_RAFT_TEST_SLOW_SYNC={directory / replica.name}.slow"
        replica.command[:0] = ["env", f"LD_PRELOAD={program('KV_FAILING_SYNC')}", trigger]
    shard.heal()
    slow = shard.replicas[0]
    shard.command("transfer", "--to", slow.name)
    (directory / "p0.slow").touch()
    shard.leader(other_than=slow)
    shard.heal()
    status = shard.command("status")
    assert "p0 has a slow disk, where a sync takes 2" in status
    assert "leadership avoids p0" in status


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
