"""The scripts that start the server."""

import functools
import re
import shlex
import socket
import sys
from pathlib import Path

import pytest
from fixture.processes import run

SCRIPTS = Path(__file__).resolve().parents[2] / "scripts"


def are_free(first_port):
    try:
        for port in range(first_port, first_port + 6):
            socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


@pytest.fixture
def port():
    """The script uses 127.0.0.1. The kernel chooses no ports this high."""
    for first_port in range(61_000, 65_530, 6):
        with socket.socket(socket.AF_UNIX) as lock:
            try:
                lock.bind(f"\0mako-raft-test-port-{first_port}")
            except OSError:
                continue
            if are_free(first_port):
                yield first_port
                return
    pytest.fail("no ports are free")


@pytest.fixture
def script(directory, program, port, monkeypatch):
    program("redis-cli")
    monkeypatch.setenv("MAKO_RAFT_ELECTION_MS", "10000")
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(directory))
    command = [SCRIPTS / "kv.sh", "--port", port, "--data", directory / "my data"]
    programs = ["--server", program("KV_SERVER"), "--mako-raft", program("KV_MAKO_RAFT")]
    yield functools.partial(run, *command, *programs)
    run(*command, "stop")


def test_the_start_script_prints_commands_that_work(script, port):
    instructions = script("start")
    lines = re.findall(r"^  (\S.*)", instructions, re.MULTILINE)
    prompt, status, kill, stop = map(shlex.split, lines)
    assert run(*prompt, "set", "colour", "blue") == "OK\n"
    assert script("start") == instructions
    run(*status, "--wait", 60)

    killed, elected = re.findall(r"on port (\d+)", run(*kill))
    assert f"leads on port {killed}" in instructions
    # An open prompt has followed the redirect to the killed leader, and reconnects only there.
    read = ["-p", killed, "get", "colour"]
    assert run("redis-cli", *read).split()[-1] == f"127.0.0.1:{elected}"
    assert run("redis-cli", "-c", *read) == "blue\n"

    run(*stop)
    assert are_free(port)
    assert "is not running" in run(*kill, status=1)


def test_a_failed_start_script_leaves_no_replica(script, port):
    with socket.create_server(("127.0.0.1", port + 2)):
        assert "Address already in use" in script("start", status=1)
    assert are_free(port)
    assert "Three replicas are running" in script("start")


def test_the_benchmark_beside_etcd_counts_its_writes(directory, program, monkeypatch):
    for name in "etcd", "h2load":
        program(name)
    # An election on a busy machine would interrupt the load.
    monkeypatch.setenv("MAKO_RAFT_ELECTION_MS", "10000")
    monkeypatch.setenv("ETCD_ELECTION_TIMEOUT", "3000")
    command = [SCRIPTS / "bench_etcd.sh", "--runs", 1, "--seconds", 0.5, "--directory", directory]
    server = program("KV_SERVER")
    command += ["--server", server, "--other-server", server, "--threads"]
    output = run(*command, "--mako-raft", program("KV_MAKO_RAFT"), timeout=200)
    assert re.findall(r"\| (\d+) outstanding", output) == ["1", "64", "512"], output
    rows = re.findall(r"^\| ([a-z_ ]+) \| [\d,.]+ \|.*\) \|$", output, re.MULTILINE)
    assert rows == ["baseline", "kv_server", "other kv_server", "etcd"] * 3, output
    assert output.count("kv_server / other kv_server: rate") == 3, output
    assert list(directory.iterdir()) == []


def test_the_benchmark_of_waits_times_every_job_on_files(directory, program):
    command = [sys.executable, SCRIPTS.parent / "tools/bench_waits/bench_waits.py", "--runs", 1]
    command += ["--host", program("WAITS_HOST"), "--mako-raft", program("KV_MAKO_RAFT")]
    command += ["--bench", "unused", "--data", directory, "--only", "small", "--only", "partitions"]
    output = run(*command, timeout=200)
    groups = re.findall(
        r"^\| (\w+) \| [^|]+ \| [\d.e+]+ \| [\d.e+]+ \| [\d.]+ \|$", output, re.MULTILINE
    )
    assert groups == ["small"] * 7 + ["partitions"] * 2, output
    assert list(directory.iterdir()) == []
