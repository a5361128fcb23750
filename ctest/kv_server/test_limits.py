"""Bad input from clients and operators."""

import itertools
import random
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest
from fixture.client import Error, encode
from fixture.processes import TIMEOUT, run, wait_for

MIB = 1 << 20
MAX_KEY, MAX_VALUE = b"k" * 992, b"v" * 31_992


def assert_rejected(replica, data):
    with closing(replica.connect()) as client:
        with suppress(ConnectionError):
            client.socket.sendall(data + encode(["SET", "smuggled", 1]))
        assert client.receive().text.startswith("Protocol error"), data[:50]
        with pytest.raises(ConnectionError):
            client.receive()


def test_malformed_and_oversized_requests_end_the_connection(shard):
    leader = shard.leader()
    other = leader.connect()
    before = leader.process.peak_resident_bytes()
    inputs = [
        b"*x\r\n",
        b"*1\r\n:1\r\n",
        b"*1\r\n*1\r\n",
        b"*1\r\n$-1\r\n",
        b"*1\r\n$2\r\nPING\r\n",
        b"*2147483647\r\n",
        b"*99999999999999999999\r\n",
        b"*1\r\n$9223372036854775807\r\n",
        b'GET "open\r\n',
        b"POST / HTTP/1.1\r\n\r\n",
        b"x" * (64 * MIB),
        encode(["SET", "key", bytes(64 * MIB)]),
        encode(["MGET", *[MAX_KEY] * 10_000]),
    ]
    for count, data in enumerate(inputs, 1):
        assert_rejected(leader, data)
        assert other.call("INCR", "served") == count

    # Announcing a length reserves no memory.
    waiting = [leader.connect() for _ in range(100)]
    for client in waiting:
        client.socket.sendall(b"PING\r\n*1\r\n$5000000\r\n")
        assert client.receive() == "PONG"
    assert other.scan() == [b"served"]
    assert leader.process.peak_resident_bytes() - before < 48 * MIB


def test_requests_before_the_end_of_a_connection_are_answered(shard):
    leader = shard.leader()
    increment = encode(["INCR", "n"])
    endings = {
        b"": [],
        increment[:-1]: [],
        b"MULTI\r\n" + increment: ["OK", "QUEUED"],
        b"QUIT\r\n" + increment: ["OK"],
        b"*x\r\n" + increment: [Error("ERR")],
    }
    for ending, replies in endings.items():
        client = leader.connect()
        client.socket.sendall(increment * 1000 + ending)
        client.socket.shutdown(socket.SHUT_WR)
        expected = [*range(1, 1001), *replies]
        assert [client.receive() for _ in expected] == expected
        with pytest.raises(ConnectionError):
            client.receive()
        assert leader.call("GETDEL", "n") == b"1000"


def test_a_client_that_never_reads_is_disconnected(shard):
    leader = shard.leader()
    other = leader.connect()
    other.call("SET", "large", MAX_VALUE)
    before = leader.process.peak_resident_bytes()

    def send_until_disconnected(connection, data):
        for sent in itertools.count(0, len(data)):
            try:
                connection.sendall(data)
            except ConnectionError:
                return sent
            assert other.call("SET", "served", 1) == "OK"
            assert leader.process.peak_resident_bytes() - before < (256 + 64) * MIB

    # The replies come from a read, a log and the connection itself.
    for request in ["GET", "large"], ["SET", "large", "", "NX", "GET"], ["ECHO", MAX_VALUE]:
        data = encode(request)
        sent = send_until_disconnected(leader.connect().socket, data * (8 * MIB // len(data)))
        assert 240 * MIB < sent < 320 * MIB

    # One that neither reads nor sends is given ten seconds.
    silent = leader.connect()
    assert silent.call("PING") == "PONG"
    silent.send(*[["GET", "large"]] * 2000)
    wait_for("the disconnection", lambda: leader.has_closed(silent))


def test_a_client_that_reads_late_gets_every_reply(shard):
    leader = shard.leader()
    client = leader.connect()
    client.call("SET", "large", MAX_VALUE)
    client.send(*[["GET", "large"], ["INCR", "n"]] * 1000)
    wait_for("8 MB of replies", lambda: int(leader.call("GET", "n") or 0) >= 250)
    for count in range(1, 1001):
        assert [client.receive(), client.receive()] == [MAX_VALUE, count]


def test_a_client_that_reads_only_after_a_long_pipeline_gets_every_reply(shard):
    client = shard.leader().connect()
    replies = client.pipeline(*[["SET", "large", MAX_VALUE, "GET"], ["INCR", "n"]] * 1500)
    assert replies[1::2] == list(range(1, 1501)) and set(replies[2::2]) == {MAX_VALUE}


def test_nothing_is_served_without_the_password(new_shard):
    shard = new_shard(password="open sesame")
    for replica in shard.replicas:
        client = replica.connect()
        guesses = [""], ["open"], ["open sesame" * 2], ["open sesamE"], ["root", "open sesame"]
        for guess in guesses:
            assert client.call("AUTH", *guess) == Error("WRONGPASS")
        for request in ["SET", "a", 1], ["GET", "a"], ["MULTI"], ["INFO"], ["CLUSTER", "SLOTS"]:
            assert client.call(*request) == Error("NOAUTH")
        assert_rejected(replica, encode(["AUTH", bytes(100_000)]))
    for user in [], ["default"]:
        client = shard.leader().connect()
        replies = client.pipeline(["AUTH", *user, "open sesame"], ["ECHO", bytes(100_000)])
        assert replies == ["OK", bytes(100_000)]
        assert client.scan() == []


def test_connections_beyond_the_limit_are_refused(new_shard):
    leader = new_shard("--max-clients", 20).leader()

    def admitted():
        client = leader.connect()
        return client.call("PING") == "PONG" and client

    clients = [wait_for("a free connection", admitted) for _ in range(20)]
    for _ in range(200):
        with closing(leader.connect()) as refused:
            assert "max number of clients" in refused.receive().text
    assert [client.call("INCR", "n") for client in clients] == [*range(1, 21)]
    clients.pop().close()
    wait_for("a free connection", admitted)


def test_exceeding_a_limit_writes_nothing(shard):
    client = shard.leader().connect()
    assert client.call("MSET", MAX_KEY, MAX_VALUE, "large", MAX_VALUE, "n", 1) == "OK"
    excessive = {
        "key": ["MSET", "new", 1, MAX_KEY + b"k", 1],
        "value": ["MSET", "new", 1, "n", MAX_VALUE + b"v"],
        "appended value": ["APPEND", "large", "v"],
        "operations": ["MSET", *range(2 * 8001)],
        "written bytes": ["MSET", *["new", MAX_VALUE] * 126],
        "read bytes": ["MGET", *["large"] * 251],
    }
    for limit, request in excessive.items():
        assert client.pipeline(["INCR", "n"], request, ["DECR", "n"]) == [2, Error("ERR"), 1], limit
        replies = client.pipeline(["MULTI"], ["INCR", "n"], ["DEL", MAX_KEY], request, ["EXEC"])
        assert replies[-1] == Error("ERR"), limit
    replies = client.pipeline(["MULTI"], *[["SET", "new", MAX_VALUE]] * 200, ["EXEC"])
    assert replies[-1] == Error("EXECABORT")
    assert sorted(client.scan()) == [MAX_KEY, b"large", b"n"]
    assert client.call("MGET", MAX_KEY, "large", "n") == [MAX_VALUE, MAX_VALUE, b"1"]
    assert client.call("MSET", *range(2 * 8000)) == "OK"
    shard.command("check")


def test_the_sweep_keeps_up_with_many_writers(shard, seed):
    leader = shard.leader()
    rng = random.Random(seed)
    writers, size = 24, 500
    writes = (["SET", f"NAME.{number}", 1, "PX", 1] for number in range(size))
    # Neither is encoded or parsed for each turn, so that the server is the slower side.
    transaction = encode(["MULTI"], *writes, ["EXEC"])
    replies = b"+OK\r\n" + b"+QUEUED\r\n" * size + b"*%d\r\n" % size + b"+OK\r\n" * size
    names, committed, stop = itertools.count(), threading.Semaphore(0), threading.Event()

    def write():
        with closing(leader.connect()) as client, client.socket.makefile("rb") as received:
            while not stop.is_set():
                client.socket.sendall(transaction.replace(b"NAME", b"%04x" % next(names)))
                assert received.read(len(replies)) == replies
                committed.release()

    def estimate_rows():
        """A cursor is a hash, so the one after 100 rows shows how dense they are."""
        starts = [rng.getrandbits(62) for _ in range(8)]
        with closing(leader.connect()) as client:
            scans = client.pipeline(*(["SCAN", start, "COUNT", 100] for start in starts))
        spans = ((int(end) or 1 << 64) - start for start, (end, _) in zip(starts, scans))
        return (100 * len(starts) << 64) // sum(spans)

    def has_swept_half():
        for turn in range(1, 21):
            assert all(committed.acquire(timeout=TIMEOUT) for _ in range(writers))
            if turn >= 4 and estimate_rows() < turn * writers * size / 2:
                return True
        return False

    with ThreadPoolExecutor(writers) as pool:
        results = [pool.submit(write) for _ in range(writers)]
        try:
            assert has_swept_half()
        finally:
            stop.set()
            for result in results:
                result.result()


def test_bad_arguments_are_named(new_shard, directory, program):
    replica = new_shard(start=False).replicas[0]
    (directory / "empty").touch()
    assert "-f and -P" in run(program("KV_SERVER"), status=2)
    assert "usage:" in run(program("KV_SERVER"), "--help")
    for options, status, cause in [
        (["--prot", 1], 2, "--prot"),
        (["--port"], 2, "--port"),
        (["--port", 65536], 2, "65536"),
        (["--port", "12x"], 2, "12x"),
        (["--max-clients", 0], 2, "--max-clients"),
        (["--announce", "portless"], 2, "portless"),
        (["--announce", "0.0.0.0:1"], 2, "0.0.0.0"),
        (
            ["--bind", "0.0.0.0", "--announce", "host:1"],
            1,
            "--password-file FILE, or --no-password",
        ),
        (["--bind", "192.0.2.1", "--no-password"], 1, "Cannot assign"),
        (["--bind", "192.0.2.1", "--password-file", replica.command[2]], 1, "Cannot assign"),
        (["stray"], 2, "stray"),
        (["--password-file", directory / "absent"], 1, "absent"),
        (["--password-file", directory / "empty"], 1, "empty"),
        (["-f", directory / "absent.yml"], 1, "absent.yml"),
        (["-P", "stranger"], 1, "stranger"),
    ]:
        assert cause in run(*replica.command, *options, status=status).split("usage:")[0]
    with socket.create_server(replica.address):
        assert "in use" in run(*replica.command, status=1)
