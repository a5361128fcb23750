"""The meaning of the commands."""

import time

from fixture.client import Error
from fixture.processes import run, wait_for
from random_requests import FAR_FUTURE, SIGNATURES, Requests, write_fuzz_inputs


def assert_same(request, ours, theirs, skew):
    """`skew` bounds the seconds between the two executions of any request so far."""
    name = request[0].upper()
    units = {"TTL": 1, "PTTL": 1000, "PEXPIRETIME": 1000}
    is_time = name in units and isinstance(theirs, int) and theirs > 0
    if is_time and not (name == "PEXPIRETIME" and theirs > FAR_FUTURE * 1000):
        assert abs(ours - theirs) <= 2 * skew * units[name] + 2, request
    else:
        assert ours == theirs, request


def test_replies_agree_with_redis(shard, redis, seed):
    client = shard.leader().connect()
    compare_with_redis(client, client.scan, redis, seed)


def test_replies_agree_with_redis_in_version_3(shard, redis, seed):
    client = shard.leader().connect()
    client.version = redis.version = 3
    ours, theirs = (it.call("HELLO", 3) for it in (client, redis))
    assert ours[::2] == theirs[::2] and ours[5] == 3
    compare_requests(client, client.scan, redis, Requests(seed))


def test_a_change_of_protocol_applies_to_the_requests_after_it(new_shard):
    client = new_shard(password="secret").leader().connect()
    for options, code in [
        ([3], "NOAUTH"),
        ([4], "NOPROTO"),
        ([3, "AUTH", "default", "guess"], "WRONGPASS"),
        ([3, "AUTH", "default"], "ERR"),
        ([3, "AUTH", "default", "secret", "SETNAME", "a b"], "ERR"),
    ]:
        assert client.call("HELLO", *options) == Error(code)
    absent = ["MGET", "absent"]
    client.send(absent, ["HELLO", 3, "SETNAME", "a"], absent, ["HELLO", 2], absent)
    for version, expected in (2, [None]), (3, 3), (3, [None]), (2, 2), (2, [None]):
        client.version = version
        reply = client.receive()
        assert (reply if len(reply) == 1 else reply[5]) == expected
    requests = ["CLIENT", "GETNAME"], ["SELECT", 0], ["SELECT", 1], ["READONLY"]
    assert client.pipeline(*requests) == [b"a", "OK", Error("ERR"), "OK"]


def test_compare_and_set_has_the_results_of_redis_and_valkey(shard):
    """Redis 8.8 and Valkey 9.1 agree with the rows that they know, but Redis accepts NX after IFEQ."""
    client = shard.leader().connect()
    for before, line, reply, after in [
        (None, "SET k new IFEQ a", None, None),
        (b"a", "SET k new IFEQ a", "OK", b"new"),
        (b"b", "set k new ifeq B", None, b"b"),
        (b"a", "SET k new GET IFEQ a PX 100000", b"a", b"new"),
        (b"b", "SET k new IFEQ a GET", b"b", b"b"),
        (b"nx", "SET k new IFEQ nx", "OK", b"new"),
        (b"a", "SET k new IFEQ a NX", Error("ERR"), b"a"),
        (b"a", "SET k new XX IFEQ a", Error("ERR"), b"a"),
        (b"a", "SET k new IFEQ", Error("ERR"), b"a"),
        (None, "SET k new IFNE a", "OK", b"new"),
        (b"a", "SET k new IFNE a", None, b"a"),
        (b"b", "SET k new IFNE a GET", b"b", b"new"),
        (b"a", "SET k new IFNE b IFEQ a", Error("ERR"), b"a"),
        (b"a", "DELEX k", 1, None),
        (b"a", "DELEX k IFEQ a", 1, None),
        (b"b", "DELEX k ifeq a", 0, b"b"),
        (None, "DELEX k IFNE a", 0, None),
        (b"a", "DELEX k IFNE a", 0, b"a"),
        (b"b", "DELEX k IFNE a", 1, None),
        (b"a", "DELEX k IFEQ", Error("ERR"), b"a"),
        (b"a", "DELEX k NX a", Error("ERR"), b"a"),
        (b"a", "DELIFEQ k a", 1, None),
        (b"b", "DELIFEQ k a", 0, b"b"),
        (None, "DELIFEQ k a", 0, None),
    ]:
        prepare = ["DEL", "k"] if before is None else ["SET", "k", before]
        assert client.pipeline(prepare, line.split(), ["GET", "k"])[1:] == [reply, after], line


def compare_with_redis(client, scan, redis, seed):
    compare_requests(client, scan, redis, Requests(seed))
    # Cluster clients find the keys of a request by these fields.
    for name, arity, _, *positions in (entry[:6] for entry in client.call("COMMAND")):
        [expected] = redis.call("COMMAND", "INFO", name)
        if name not in (b"delex", b"delifeq"):
            assert [arity, *positions] == [expected[1], *expected[3:6]], name
            assert positions[0] == 0 or name.decode().upper() in SIGNATURES, "it was not compared"


def compare_requests(client, scan, redis, generator):
    succeeded, failed = set(), set()
    skew = 0
    for number in range(2000):
        requests = generator.pipeline()
        start = time.time()
        replies = client.pipeline(*requests), redis.pipeline(*requests)
        skew = max(skew, time.time() - start)
        queued = []
        for request, ours, theirs in zip(requests, *replies, strict=True):
            (failed if isinstance(theirs, Error) else succeeded).add(request[0].upper())
            if request == ["EXEC"] and isinstance(theirs, list):
                for element in zip(queued, ours, theirs, strict=True):
                    assert_same(*element, skew)
            else:
                assert_same(request, ours, theirs, skew)
            if theirs == "QUEUED":
                queued.append(request)
            elif request == ["MULTI"] and theirs == "OK":
                queued = []
        if number % 3 == 0:
            options = generator.scan_options()
            assert set(scan(*options)) == set(redis.scan(*options)), options
        untested = set(SIGNATURES) - (failed & succeeded) - {"NOSUCH"}
        if number >= 200 and not untested:
            break
    assert not untested, "each command must both succeed and fail"


def test_a_scan_returns_each_lasting_key_once(shard):
    client = shard.leader().connect()
    lasting = [b"lasting%d" % i for i in range(1000)]
    client.pipeline(*(["SET", key, ""] for key in lasting))
    found, cursor = [], 0
    while cursor != b"0":
        previous = cursor
        cursor, keys = client.call("SCAN", cursor, "COUNT", 37, "MATCH", "lasting*")
        assert int(cursor) < 2**53, "some clients keep the cursor in a double"
        found += keys
        client.pipeline(*(["SET", f"{cursor}{i}", ""] for i in range(10)))
        client.call("DEL", *(f"{previous}{i}" for i in range(5)))
    assert sorted(found) == sorted(lasting)


def test_a_key_expires_at_its_deadline(shard):
    client = shard.leader().connect()
    requests = ["MULTI"], ["SET", "key", 5, "PX", 200], ["PEXPIRETIME", "key"], ["EXEC"]
    _, deadline = client.pipeline(*requests)[-1]
    while True:
        asked = time.time_ns() // 10**6
        if client.call("GET", "key") is None:
            break
        assert asked <= deadline
    assert time.time_ns() // 10**6 >= deadline
    assert client.pipeline(["INCR", "key"], ["TTL", "key"]) == [1, -1]


def test_expired_keys_are_swept_without_a_read(shard):
    leader = shard.leader()
    client = leader.connect()

    def snapshot_bytes():
        client.call("SET", "lasting", "value")
        shard.command("snapshot", "-P", leader.name)
        return leader.status()["snapshot"]["stored"]["bytes"]

    # Mako's snapshots grow by 16 bytes once the shard has recorded its tables, soon after its start.
    # Only then does it purge a deleted key.
    empty = snapshot_bytes()
    assert client.pipeline(["SET", "k" * 900, 1], ["DEL", "k" * 900]) == ["OK", 1]
    # On Mako a follower saves the snapshot. After a check, all have replayed the earlier writes.
    shard.command("check")
    wait_for("the purge", lambda: snapshot_bytes() < empty + 900)
    shard.command("check")
    before = snapshot_bytes()
    client.pipeline(*(["SET", i, "x" * 100, "EX", 86_400] for i in range(3000)))
    shard.command("check")
    assert snapshot_bytes() > before + 300_000
    client.pipeline(*(["PEXPIRE", i, 50] for i in range(3000)))
    wait_for("the sweep", lambda: snapshot_bytes() == before)
    shard.command("check")


def test_the_fuzz_target_accepts_seeded_inputs(directory, program, seed):
    write_fuzz_inputs(directory, seed, 1000)
    assert run(program("KV_FUZZ_REPLAY"), *directory.iterdir()) == "1000 inputs\n"
