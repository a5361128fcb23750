"""What only the store on Mako has: undo, several workers, and a clock in each shard."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from fixture.client import Error, is_refused, is_unknown
from fixture.cluster import key_in, two_shards
from fixture.processes import private_host, run, wait_for
from test_histories import check_history_through_faults


@pytest.fixture
def stopped_cluster(directory, program):
    programs = program("KV_MAKO_SERVER"), program("KV_MAKO_RAFT")
    with closing(two_shards(directory, *programs, election_ms=5000, busy_poll_us=0)) as cluster:
        yield cluster


def call_leader(cluster, shard, *request):
    """For a request that can be repeated if the leaders move."""

    def attempt():
        reply = cluster.leader(shard).call(*request)
        return not isinstance(reply, Error) and [reply]

    return wait_for("a reply", attempt)[0]


@pytest.fixture
def skewed_cluster(stopped_cluster, program):
    """The clocks of shard 1 are an hour ahead."""
    for replica in stopped_cluster.shards[1]:
        replica.command[:0] = ["env", f"LD_PRELOAD={program('KV_FAST_CLOCK')}"]
    stopped_cluster.create()
    return stopped_cluster


def test_a_shard_sweeps_the_keys_that_another_has_written(skewed_cluster):
    # These are overdue only for their own shard, so the reads below do not remove them.
    keys = [key_in(1, number) for number in range(500)]

    def set_all():
        requests = ["MULTI"], *(["SET", key, 1, "EX", 1800] for key in keys), ["EXEC"]
        with closing(skewed_cluster.leader(0).connect()) as client:
            return client.pipeline(*requests)[-1] == ["OK"] * len(keys)

    wait_for("the keys", set_all)
    wait_for("the sweep", lambda: call_leader(skewed_cluster, 0, "EXISTS", *keys) == 0)


def test_a_busy_shard_sweeps_the_keys_that_another_has_written(skewed_cluster):
    writer = skewed_cluster.leader(0).connect()
    readers = [skewed_cluster.leader(1).connect() for _ in range(8)]
    # Each read is a round trip, which takes longer than a removal on any machine.
    reads = [["GET", key_in(0, "absent")]] * 256

    def keep_busy(rounds):
        """The readers are two batches ahead, so that the workers of shard 1 always have one."""
        for reader in readers * rounds:
            reader.send(*reads)
            assert [reader.receive() for _ in reads] == [None] * len(reads)

    for reader in readers:
        reader.send(*reads, *reads)
    keys = [key_in(1, number) for number in range(8000)]
    for start in range(0, len(keys), 2000):
        writes = (["SET", key, 1, "EX", 1800] for key in keys[start : start + 2000])
        assert writer.pipeline(["MULTI"], *writes, ["EXEC"])[-1] == ["OK"] * 2000
    keep_busy(rounds=4)
    assert writer.call("EXISTS", *keys[::40]) < len(keys[::40]) / 2


def test_a_key_that_a_faster_shard_has_seen_expired_stays_so(skewed_cluster):
    cluster = skewed_cluster
    absent = {"GET": None, "MGET": [None], "EXISTS": 0, "TTL": -2, "PERSIST": 0}
    for command, reply in absent.items():
        key = key_in(0, command)
        assert call_leader(cluster, 0, "SET", key, "B", "EX", 1800) == "OK"
        assert call_leader(cluster, 0, "GET", key) == b"B"
        assert call_leader(cluster, 1, command, key) == reply
        assert call_leader(cluster, 0, "GET", key) is None


def count_undos(replica):
    return replica.log.read_text().count("has undone its dropped transactions")


def test_a_dropped_pipeline_is_repeated_or_redirected(stopped_cluster):
    cluster = stopped_cluster
    cluster.create()
    # On a busy machine, the connection may give up before the undo.
    for attempt in range(5):
        key = key_in(0, attempt)
        leader, other = cluster.leaders()
        client = leader.connect()
        undos = count_undos(leader)
        other.process.freeze()
        client.send(*[["INCR", key], ["GET", key]] * 300)
        wait_for("held logs", lambda it=leader: it.status()["watermark"]["held_logs"])
        other.stop()
        replies = []
        try:
            while len(replies) < 600:
                replies.append(client.receive())
        except ConnectionError:
            assert isinstance(replies[-1], Error)
        if count_undos(leader) > undos and not any(map(is_unknown, replies)):
            break
        cluster.heal()
    else:
        pytest.fail("no undo has decided the outcome")
    answered = sum(not isinstance(it, Error) for it in replies)
    expected = [reply for count in range(1, 301) for reply in (count, b"%d" % count)]
    assert replies[:answered] == expected[:answered]
    assert int(call_leader(cluster, 0, "GET", key) or 0) == (answered + 1) // 2


def test_conflicting_workers_lose_no_increment(new_shard):
    leader = new_shard(server="KV_MAKO_SERVER").leader()

    def increment(_):
        return leader.connect().pipeline(*[["INCR", "n"]] * 600)

    with ThreadPoolExecutor(6) as pool:
        counts = list(pool.map(increment, range(6)))
    assert all(it == sorted(it) for it in counts)
    assert sorted(count for it in counts for count in it) == [*range(1, 3601)]


def test_a_transaction_that_keeps_losing_ends_its_pipeline(new_shard):
    replica = new_shard(server="KV_LOSING_SERVER", start=False).replicas[0]
    replica.start()
    client = wait_for("the server", replica.connect)
    assert client.pipeline(["INCR", "cccc"], ["INCR", "cccc"], ["INCR", "f" * 20]) == [1, 2, 3]
    replies = client.pipeline(["INCR", "ccccc"], ["INCR", ""])
    assert replies == [Error("ERR")] * 2 and all(map(is_refused, replies))
    assert client.call("INCR", "") == Error("ASK")
    with pytest.raises(ConnectionError):
        client.receive()
    assert replica.call("INCR", "") == 4


def test_more_threads_than_mako_supports_are_refused(directory, program):
    files = [directory / f"shard{shard}.yml" for shard in range(6)]
    cluster = {"name": "kv", "shards": [*map(str, files)]}
    (directory / "cluster.yml").write_text(json.dumps({"cluster": cluster}))
    for file in files:
        settings = {
            "mode": {"cc": "none", "ab": "raft"},
            "site": {"server": [[f"s{row}:{17000 + row}"] for row in range(77)]},
            "process": {f"s{row}": "p0" for row in range(77)},
            "host": {"p0": private_host()},
            "raft": {"cluster": "cluster.yml", "shard_name": file.stem},
        }
        file.write_text(json.dumps(settings))
    options = ["-f", files[0], "-P", "p0", "--bind", private_host(), "--port", 16379]
    assert "77, but Mako has thread ids" in run(program("KV_MAKO_SERVER"), *options, status=1)


def test_more_partitions_than_mako_supports_are_refused(new_shard):
    shard = new_shard(server="KV_MAKO_SERVER", start=False)
    replica, settings = shard.replicas[0], shard.configuration
    settings["site"]["server"] = [[f"s{row}:{17000 + row}"] for row in range(81)]
    settings["process"] = {f"s{row}": replica.name for row in range(81)}
    shard.file.write_text(json.dumps(settings))
    assert "Mako supports at most 80" in run(*replica.command, status=1)


def test_histories_on_mako_are_linearizable_through_8_faults(new_shard, directory, program, seed):
    counts = check_history_through_faults(8, "KV_MAKO_SERVER", new_shard, directory, program, seed)
    assert counts["answered"]
