"""Two shards of mako_kv_server with TLS and data directories."""

import time
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from cluster_faults import SETTINGS, Campaign
from fixture.client import Error
from fixture.cluster import SHARDS, key_in, shard_of, two_shards
from fixture.processes import run, wait_for
from list_history import Key, Transaction, check
from test_commands import compare_with_redis

KEYS = [b"key%d" % number for number in range(300)]


@pytest.fixture
def new_cluster(directory, program):
    with ExitStack() as clusters:

        def create(**settings):
            programs = program("KV_SERVER"), program("KV_MAKO_RAFT")
            created = clusters.enter_context(closing(two_shards(directory, *programs, **settings)))
            created.create()
            return created

        yield create


@pytest.fixture
def cluster(new_cluster):
    """The election timeout is so long that a busy machine causes no election."""
    return new_cluster(election_ms=10_000)


def test_cluster_clients_find_both_shards(cluster, program, monkeypatch):
    for replica in cluster.replicas:
        assert [it["link"]["encrypted"] for it in replica.status()["processes"]] == [True] * 2
    follower = cluster.followers()[0]
    cli = [program("redis-cli"), "-c", "-h", follower.host, "-p", follower.port]
    for shard, leader in enumerate(cluster.leaders()):
        key = key_in(shard, "greeting")
        assert follower.call("GET", key).text.endswith(f" {leader.host}:{leader.port}")
        assert run(*cli, "SET", key, "hello") == "OK\n"
        assert run(*cli, "GETDEL", key) == "hello\n"

    # scripts/kv_tools.sh installs a recent version there.
    monkeypatch.syspath_prepend(Path(__file__).resolve().parents[2] / "build/tools/python")
    client = pytest.importorskip("redis", minversion="8").RedisCluster(*follower.address)
    assert {it.host for it in client.get_nodes()} == {it.host for it in cluster.replicas}
    hosts = [it.host for it in cluster.leaders()]
    assert all(client.get_node_from_key(key).host == hosts[shard_of(key)] for key in KEYS)
    assert all(client.mset_nonatomic({key: key for key in KEYS}))
    assert sorted(client.scan_iter()) == sorted(KEYS)
    cluster.insist("transfer", "--to", follower.name)
    cluster.heal()
    assert [client.get(key) for key in KEYS[:20]] == KEYS[:20]


def test_a_plain_client_spans_the_shards(cluster):
    first, second = clients = [it.connect() for it in cluster.leaders()]
    assert first.call("MSET", *(word for key in KEYS for word in (key, key))) == "OK"
    assert second.call("MGET", *KEYS) == KEYS
    for shard, client in enumerate(clients):
        assert sorted(client.scan("COUNT", 37)) == sorted(k for k in KEYS if shard_of(k) == shard)
    assert second.call("DEL", *KEYS) == len(KEYS)
    assert first.scan() == second.scan() == []

    alice, bob = (key_in(shard, "account") for shard in SHARDS)
    payment = ["MULTI"], ["DECRBY", alice, 5], ["INCRBY", bob, 5], ["MGET", alice, bob]
    assert first.pipeline(*payment, ["EXEC"])[-1] == [-5, 5, [b"-5", b"5"]]
    assert second.pipeline(*payment, ["EXEC"])[-1] == [-10, 10, [b"-10", b"10"]]
    for client in clients:
        assert client.pipeline(*payment, ["DISCARD"])[-1] == "OK"
        # A transaction that exceeds a limit writes to neither shard.
        assert client.pipeline(*payment, ["SET", bob, bytes(32_000)], ["EXEC"])[-1] == Error("ERR")
        assert client.call("MGET", alice, bob) == [b"-10", b"10"]
    cluster.insist("check")


def test_a_thousand_keys_are_read_from_the_other_shard(cluster):
    client, owner = (it.connect() for it in cluster.leaders())
    keys = [key_in(1, f"{number:x}") for number in range(1000)]
    values = [b"%d" % number * 450 if number % 7 else None for number in range(1000)]
    rows = [(key, value) for key, value in zip(keys, values, strict=True) if value]
    assert owner.call("MSET", *(word for row in rows for word in row)) == "OK"
    # The limit of operations is the same as in one shard.
    assert client.call("EXISTS", *keys, *[keys[0]] * 7000) == len(rows)
    assert client.call("EXISTS", *keys, *[keys[0]] * 7001) == Error("ERR")
    # This one fails with requests in flight, whose replies must not reach the next one.
    large = [key_in(1, f"large{number}") for number in range(300)]
    owner.pipeline(*(["SET", key, bytes(30_000)] for key in large))
    assert "prefetch at most" in client.call("MGET", *keys, *large).text
    assert client.call("MGET", *keys) == values


def test_two_shards_reply_like_one_redis(cluster, redis, seed):
    clients = [it.connect() for it in cluster.leaders()]

    def scan(*options):
        return [key for client in clients for key in client.scan(*options)]

    compare_with_redis(clients[seed % 2], scan, redis, seed)
    cluster.insist("check")


def test_keys_expire_in_the_other_shard(cluster):
    client = cluster.leader(0).connect()
    keys = [key_in(shard, "key") for shard in SHARDS]
    writes = (["SET", key, 5, "PX", 200] for key in keys)
    *_, deadline = client.pipeline(["MULTI"], *writes, ["PEXPIRETIME", keys[1]], ["EXEC"])[-1]
    while True:
        asked = time.time_ns() // 10**6
        if (values := client.call("MGET", *keys)) == [None, None]:
            break
        assert values == [b"5", b"5"] and asked <= deadline
    assert time.time_ns() // 10**6 >= deadline

    # A read would remove the keys itself, so only a snapshot shows what the sweeper has done.
    follower = cluster.followers(1)[0]

    def snapshot_bytes():
        assert client.call("SET", keys[1], "lasting") == "OK"
        cluster.insist("snapshot", "-P", follower.name, shard=1)
        return wait_for("its size", lambda: follower.status()["snapshot"]["stored"])["bytes"]

    unread = [key_in(1, number) for number in range(100)]
    client.pipeline(*(["SET", key, bytes(10_000), "EX", 86_400] for key in unread))
    wait_for("the keys in a snapshot", lambda: snapshot_bytes() > 1_000_000)
    assert client.pipeline(*(["PEXPIRE", key, 50] for key in unread)) == [1] * len(unread)
    wait_for("the sweep", lambda: snapshot_bytes() < 10_000)


def test_multi_is_strictly_serializable_through_4_faults(new_cluster, directory, program, seed):
    checker = program("KV_CHECKER")
    campaign = Campaign(new_cluster(**SETTINGS), seed)
    with campaign.load():
        campaign.inject(
            [Campaign.freeze_leader, Campaign.wipe_leader, Campaign.kill_region, Campaign.kill_all]
        )
    campaign.verify(checker, directory)


def test_known_histories_of_lists_are_judged(directory, program):
    keys = a, b = [Key(shard, 0, 0) for shard in SHARDS]

    def judge(anomaly, final, *rows):
        """A row has the time of the call, the outcome, the lists that were read, and the appends."""
        transactions = [
            Transaction(number, keys, appends, called, outcome=outcome, seen=dict(zip(keys, seen)))
            for number, (called, outcome, seen, appends) in enumerate([*rows, (8, 9, final, [])])
        ]
        transactions[-1].purpose = "final"
        verdict = check(transactions, program("KV_CHECKER"), directory / "lists", bool(anomaly))
        assert verdict.startswith(anomaly), verdict

    neither, one, both = (b"", b""), (b"<0>", b""), (b"<0>", b"<0>")
    write, unknown = (1, 4, neither, keys), (1, "unknown", (), keys)
    judge("", both, write, (2, 3, neither, []))
    judge("", both, unknown)
    judge("", neither, unknown)
    judge("LostWrite", one, unknown)
    judge("LostWrite", neither, write)
    judge("DroppedRead", both, (1, "refused", (), keys))
    judge("WrongValue", (b"<0><0>", b"<0><0>"), unknown)
    judge("LostUpdate", both, write, write)
    # A stale read, a read of half a transaction, and write skew.
    judge("Cycle", both, write, (5, 6, neither, []))
    judge("Cycle", both, write, (2, 3, one, []))
    judge("Cycle", (b"<0>", b"<1>"), (1, 4, neither, [a]), (2, 3, neither, [b]))
