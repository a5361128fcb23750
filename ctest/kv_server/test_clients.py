"""Unmodified Redis clients.

The programs in clients/ connect a cluster client with its default options. They send each line of
their input as a command, and print a line with its reply.
"""

import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
from fixture.processes import run, wait_for

# scripts/kv_tools.sh installs the current clients there.
TOOLS = Path(__file__).resolve().parents[2] / "build/tools"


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
    assert run(*command, "-3", "--no-raw", "MGET", "n", "absent") == '1) "2"\n2) (nil)\n'
    check = [cli, "-a", "secret", "--cluster", "check", f"{follower.host}:{follower.port}"]
    assert "All nodes agree" in (output := run(*check)) and "All 16384 slots covered" in output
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


def use_cluster_client(redis, shard, **options):
    print("redis-py", redis.__version__)
    follower = shard.followers()[0]
    client = redis.RedisCluster(*follower.address, **options)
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
    monkeypatch.syspath_prepend(TOOLS / "python")
    client = use_cluster_client(pytest.importorskip("redis", minversion="8"), shard)
    for count in 1, 2:
        shard.start()
        shard.leader().stop()
        assert client.incr("n") == count
        assert client.mget("{user}a", "{user}b", "{user}c") == [b"2", b"2", None]


def test_redis_py_speaks_version_3_and_sends_a_pipeline_of_30_mb(shard, monkeypatch):
    monkeypatch.syspath_prepend(TOOLS / "python")
    redis = pytest.importorskip("redis", minversion="8")
    client = use_cluster_client(redis, shard, protocol=3, client_name="orders")
    pipeline, value = client.pipeline().incr("n"), b"v" * 30_000
    for _ in range(1000):
        pipeline.set("large", value, get=True)
    assert pipeline.execute() == [1, None, *[value] * 999]


@contextmanager
def connected(*command):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(list(map(str, command)), text=True, **pipes) as client:

        def call(line):
            print(line, file=client.stdin, flush=True)
            return client.stdout.readline().rstrip("\n")

        try:
            yield call
        finally:
            client.kill()


def use_stock_client(shard, *command, survives_kill=True):
    first, (second, seed) = shard.leader(), shard.followers()
    with connected(*command, *seed.address) as call:
        assert [call("SET lock a NX"), call("SET lock b NX")] == ["OK", "null"]
        assert [call("DELEX lock IFEQ b"), call("DELEX lock IFEQ a")] == ["0", "1"]
        for count, leader in enumerate([second, first, second], 1):
            shard.command("transfer", "--to", leader.name)
            assert call("INCR n") == str(count)
        if survives_kill:
            second.stop()
            shard.leader()
            wait_for("the client to find the new leader", lambda: call("GET n") == "3")


def use_node_client(shard, program, library):
    if not (TOOLS / "node/node_modules" / library).exists():
        pytest.skip(f"{library} is missing; scripts/test.sh --full provides it")
    modules = TOOLS / "node/node_modules"
    node = ["env", f"NODE_PATH={modules}", *(list(modules.glob(".bin/node")) or [program("node")])]
    command = [*node, Path(__file__).with_name("clients") / "node.js", library]
    with connected(*command, *shard.leader().address, "named") as call:
        assert call("GET absent") == "null"
    use_stock_client(shard, *command)


def test_ioredis_continues_after_transfers_and_a_kill(shard, program):
    use_node_client(shard, program, "ioredis")


def test_node_redis_continues_after_transfers_and_a_kill(shard, program):
    use_node_client(shard, program, "redis")


def test_redis_rs_continues_after_transfers(shard, program):
    # It keeps dialling a leader that was killed, also on Redis Cluster.
    use_stock_client(shard, program("KV_REDIS_RS"), survives_kill=False)
