"""Redirects, lost leaders, snapshots and restarts."""

import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from fixture.client import Error, is_unknown
from fixture.processes import CommandError, wait_for


def assert_never_executes(shard, replica, client):
    """Once its replica leads, the connection is refused with ASK, and then closed."""
    shard.command("transfer", "--to", replica.name)
    wait_for("the transfer", lambda: replica.call("GET", "later") is None)
    assert client.call("SET", "later", 1) == Error("ASK")
    with pytest.raises(ConnectionError):
        client.receive()
    assert replica.call("GET", "later") is None


def test_nothing_is_executed_after_a_redirect(shard):
    leader, follower = shard.leader(), shard.followers()[0]
    client = follower.connect()
    replies = client.pipeline(["SET", "123456789", 1], ["PING"], ["GET", "a{123456789}"])
    assert replies == [Error("MOVED"), "PONG", Error("MOVED")]
    # This is the standard check value of the CRC.
    assert replies[0].text == replies[2].text == f"{0x31C3} {leader.host}:{leader.port}"
    assert_never_executes(shard, follower, client)
    assert follower.connect().scan() == []


def test_a_follower_answers_reads_after_readonly(shard):
    leader, client = shard.leader().connect(), shard.followers()[0].connect()
    assert client.call("READONLY") == "OK"
    for value in map(str, range(50)):
        leader.call("MSET", "a", value, "b", value)
        expected = leader.call("MGET", "a", "b", "c")
        assert client.call("MGET", "a", "b", "c") == expected
    # Only the leader can remove an expired key, and the connection stays usable.
    leader.call("SET", "c", 1, "PX", 1)
    wait_for("the key to expire", lambda: client.call("GET", "c") in (None, Error("MOVED")))
    assert client.call("EXISTS", "a") == 1
    # A read must not overtake a write that was redirected.
    assert client.call("SET", "a", 1) == client.call("GET", "a") == Error("MOVED")
    other = shard.followers()[0].connect()
    assert other.pipeline(["READONLY"], ["READWRITE"], ["GET", "a"]) == ["OK", "OK", Error("MOVED")]


def test_only_the_requests_after_asking_are_executed(shard):
    follower = shard.followers()[0]
    client, increment = follower.connect(), ["INCR", "n"]
    assert client.call(*increment) == Error("MOVED")
    shard.command("transfer", "--to", follower.name)
    wait_for("the transfer", lambda: follower.call("GET", "n") is None)
    replies = client.pipeline(increment, increment, ["ASKING"], increment, increment)
    assert replies == [Error("ASK"), Error("ASK"), "OK", 1, 2]
    assert replies[0].text.endswith(f" {follower.host}:{follower.port}")


def test_redirects_name_the_announced_address(new_shard):
    shard = new_shard(start=False)
    for replica in shard.replicas:
        replica.command += ["--announce", f"{replica.host}:1"]
    shard.start()
    assert shard.followers()[0].call("GET", "").text == f"0 {shard.leader().host}:1"


def test_a_follower_does_not_redirect_to_itself(new_shard):
    shard = new_shard(start=False)
    for replica in shard.replicas:
        replica.command += ["--announce", "127.0.0.1:6379"]
        replica.start()
    shard.command("init")
    follower = shard.followers()[0]
    assert "--announce" in follower.call("GET", "a").text
    assert "--announce" in follower.log.read_text()


def test_nothing_is_executed_after_an_unknown_outcome(new_shard):
    shard = new_shard(election_ms=3000)
    leader, followers = shard.leader(), shard.followers()
    writer, reader = leader.connect(), leader.connect()
    for follower in followers:
        follower.process.freeze()
    writer.send(*[["INCR", "n"]] * 1000)
    reader.send(["GET", "n"])
    replies = [writer.receive()]
    assert is_unknown(replies[0])
    assert reader.receive() == Error("CLUSTERDOWN")
    for follower in followers:
        follower.process.thaw()
    shard.start()
    assert_never_executes(shard, leader, reader)
    with suppress(ConnectionError):
        writer.send(["INCR", "n"])
    with pytest.raises(ConnectionError):
        while True:
            replies.append(writer.receive())
    unknown = sum(map(is_unknown, replies))
    assert set(replies[unknown:]) <= {Error("MOVED"), Error("ASK"), Error("CLUSTERDOWN")}
    assert int(leader.call("GET", "n") or 0) <= unknown < 1000


def test_a_replica_without_peers_answers_and_stops(new_shard):
    replica = new_shard(start=False).replicas[0]
    replica.start()
    client = wait_for("the port", replica.connect)
    assert client.call("PING") == "PONG"
    assert client.pipeline(["SET", "a", 1], ["CLUSTER", "SLOTS"]) == [Error("CLUSTERDOWN")] * 2
    assert replica.stop(signal.SIGTERM) == 0


def test_a_clean_stop_answers_every_write_that_it_has_executed(shard):
    leader = shard.leader()
    client, replies = leader.connect(), []

    def write():
        with pytest.raises(ConnectionError):
            while True:
                client.send(*[["INCR", "n"]] * 1000)
                for _ in range(1000):
                    replies.append(client.receive())

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        wait_for("a reply", lambda: len(replies) > 0)
        assert leader.stop(signal.SIGTERM) == 0
        writer.result()
    executed = sum(isinstance(reply, int) for reply in replies)
    assert shard.leader().call("GET", "n") == b"%d" % executed


def test_a_full_queue_only_delays_requests(new_shard):
    leader = new_shard(queue_bytes="64 KiB").leader()

    def write(key):
        return leader.connect().pipeline(*[["SET", "large", bytes(20_000)], ["INCR", key]] * 20)

    with ThreadPoolExecutor(16) as pool:
        for replies in pool.map(write, range(16)):
            assert replies[::2] == ["OK"] * 20
            assert replies[1::2] == [*range(1, 21)]


def test_batches_of_one_turn_get_their_own_replies(shard):
    leader = shard.leader()
    large = bytes(30_000)
    assert leader.call("SET", "large", large) == "OK"
    clients = [leader.connect() for _ in range(8)]
    for key, client in enumerate(clients):
        assert client.call("SET", key, 100 * key) == "OK"
    # They share a log, which reaches its limit for reads in the middle of the third batch.
    leader.process.freeze()
    for key, client in enumerate(clients):
        client.send(["INCR", key], *[["GET", "large"]] * 15, ["INCR", key])
    leader.process.thaw()
    for key, client in enumerate(clients):
        replies = [client.receive() for _ in range(17)]
        assert replies == [100 * key + 1, *[large] * 15, 100 * key + 2]


def test_a_snapshot_under_load_restores_exactly(new_shard):
    shard = new_shard(log_disk_bytes="1 MiB")
    shard.compact()
    leader, follower = shard.leader(), shard.followers()[0]
    client = leader.connect()
    # These make the save last for many increments.
    client.pipeline(*(["SET", f"filler{i}", bytes(1000)] for i in range(5000)))
    stop = threading.Event()

    def increment():
        rounds = 0
        while not stop.is_set():
            rounds += 1
            assert client.pipeline(*(["INCR", key] for key in range(50))) == [rounds] * 50
        return rounds

    with ThreadPoolExecutor() as pool:
        load = pool.submit(increment)
        try:
            wait_for("the load", lambda: leader.call("GET", 0))
            shard.command("snapshot", "-P", follower.name)
        finally:
            stop.set()
    follower.stop()
    shard.start()
    wait_for("the snapshot to load", follower.snapshots_loaded)
    shard.command("transfer", "--to", follower.name)
    assert shard.leader(other_than=leader).call("MGET", *range(50)) == [b"%d" % load.result()] * 50
    shard.command("check")


def test_data_survives_a_restart_of_all_replicas(new_shard):
    shard = new_shard(election_ms=3000, log_disk_bytes="1 MiB")
    key, deadline = b"\0\xff", 10**15
    assert shard.leader().call("SET", key, "", "PXAT", deadline) == "OK"
    for count, (how, status) in enumerate([(signal.SIGKILL, -9), (signal.SIGTERM, 0)], 1):
        assert shard.leader().call("INCR", "n") == count
        assert [replica.stop(how) for replica in shard.replicas] == [status] * 3
        shard.start()
        replies = shard.leader().connect().pipeline(["MGET", "n", key], ["PEXPIRETIME", key])
        assert replies == [[b"%d" % count, b""], deadline]
        # The first restart replays the Raft log, and the second loads a snapshot.
        shard.compact()
    assert shard.leader().snapshots_loaded()
    shard.command("check")


def test_a_leader_whose_disk_fails_exits(new_shard, directory, program):
    shard = new_shard(start=False)
    for replica in shard.replicas:
        trigger = f"MAKO_RAFT_TEST_FAILING_SYNC={directory / replica.name}.fails"
        replica.command[:0] = ["env", f"LD_PRELOAD={program('KV_FAILING_SYNC')}", trigger]
    shard.start()
    leader = shard.leader()
    client = leader.connect()
    count = client.call("INCR", "n")
    (directory / f"{leader.name}.fails").touch()
    with suppress(ConnectionError):
        while client.call("INCR", "n") == count + 1:
            count += 1
    with pytest.raises(CommandError, match="exited with 1"):
        wait_for("the exit", leader.process.check_running)
    with pytest.raises(CommandError):
        leader.stop()
    assert int(shard.leader().call("GET", "n")) in (count, count + 1)
