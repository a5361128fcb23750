"""Unmodified Redis clients."""

from pathlib import Path

import pytest
from fixture.processes import run


def test_redis_cli_follows_redirects(new_shard, program):
    cli = program("redis-cli")
    shard = new_shard(password="secret")
    follower = shard.followers()[0]
    command = [cli, "-c", "-h", follower.host, "-p", follower.port]
    assert "NOAUTH" in run(*command, "GET", "greeting")
    command += ["-a", "secret", "--no-auth-warning"]
    assert run(*command, "SET", "greeting", "hello world") == "OK\n"
    output = run(*command, stdin="GET greeting\nMULTI\nINCR n\nINCR n\nEXEC\n")
    assert output.endswith("hello world\nOK\nQUEUED\nQUEUED\n1\n2\n")
    assert "'LPUSH'" in run(*command, "LPUSH", "list", 1)
    command += ["-h", shard.leader().host]
    assert sorted(run(*command, "--scan").split()) == ["greeting", "n"]
    assert "errors: 0, replies: 500" in run(*command, "--pipe", stdin="INCR n\r\n" * 500)


def test_redis_benchmark_runs(shard, program):
    leader = shard.leader()
    command = [program("redis-benchmark"), "-h", leader.host, "-p", leader.port, "-n", 800, "-q"]
    for pipeline in 1, 16:
        output = run(*command, "-P", pipeline, "-t", "ping,set,get,incr,mset")
        assert output.count("requests per second") == 6, output
        assert leader.call("GETDEL", "counter:__rand_int__") == b"800"


def use_cluster_client(redis, shard):
    print("redis-py", redis.__version__)
    follower = shard.followers()[0]
    client = redis.RedisCluster(*follower.address)
    assert {node.host for node in client.get_nodes()} == {it.host for it in shard.replicas}
    for key in "", "a", "{a}b", "a{}b", "{{a}}", "}a{", "{a}{b}", b"\xff\0":
        assert client.cluster_keyslot(key) == client.keyslot(key)
    assert client.mset({"{user}a": 1, "{user}b": 2})
    assert client.pipeline().incr("{user}a").get("absent").execute() == [2, None]
    assert set(client.scan_iter()) == {b"{user}a", b"{user}b"}
    shard.command("transfer", "--to", follower.name)
    assert client.set("{user}a", 5, nx=True) is None
    return client


def test_redis_py_of_the_system_follows_a_transfer(shard):
    use_cluster_client(pytest.importorskip("redis", minversion="4.1"), shard)


def test_redis_py_continues_through_a_failover(shard, monkeypatch):
    # scripts/kv_tools.sh installs a recent version there.
    monkeypatch.syspath_prepend(Path(__file__).resolve().parents[2] / "build/tools/python")
    client = use_cluster_client(pytest.importorskip("redis", minversion="8"), shard)
    for count in 1, 2:
        shard.start()
        shard.leader().stop()
        assert client.incr("n") == count
        assert client.mget("{user}a", "{user}b", "{user}c") == [b"2", b"2", None]
