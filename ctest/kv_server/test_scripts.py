"""The scripts that start the server."""

import os
import re
import shlex
import signal
import socket
from pathlib import Path

from fixture.processes import Process, run, wait_for

SCRIPTS = Path(__file__).resolve().parents[2] / "scripts"


def are_free(first_port):
    try:
        for port in range(first_port, first_port + 6):
            socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def test_the_start_script_prints_commands_that_work(directory, program, monkeypatch):
    program("redis-cli")
    monkeypatch.setenv("MAKO_RAFT_ELECTION_MS", "10000")
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(directory))
    # The script uses 127.0.0.1. Neither the kernel nor another test chooses ports this high.
    port = next(filter(are_free, range(61_000 + os.getpid() % 600 * 6, 65_530, 6)))
    command = [SCRIPTS / "kv.sh", "--port", port, "--data", directory / "my data"]
    command += ["--server", program("KV_SERVER")]
    log = directory / "script.log"
    script = Process(*command, log=log, stop=signal.SIGTERM)
    try:
        wait_for("the instructions", lambda: script.check_running() or "Ctrl-C" in log.read_text())
        lines = re.findall(r"^  (\S.*)", log.read_text(), re.MULTILINE)
        write, kill, read, status, _ = map(shlex.split, lines)
        assert run(*write) == "OK\n"
        assert "another run" in run(*command, status=1)
        run(program("KV_MAKO_RAFT"), *status[1:], "--wait", 60)
        os.kill(int(kill[-1]), signal.SIGKILL)
        # Unlike a person, the test could ask before the follower has noticed.
        slots = [*read[:-2], "cluster", "slots"]
        dead_port = lines[-1].split()[-1]
        wait_for("a new leader", lambda: run(*slots).split()[3] != dead_port)
        assert run(*read) == "blue\n"
    finally:
        exit_status = script.stop()
    assert exit_status == 0
    assert are_free(port)


def test_the_benchmark_beside_etcd_counts_its_writes(directory, program, monkeypatch):
    for name in "etcd", "h2load", "redis-benchmark":
        program(name)
    # An election on a busy machine would interrupt the load.
    monkeypatch.setenv("MAKO_RAFT_ELECTION_MS", "10000")
    monkeypatch.setenv("ETCD_ELECTION_TIMEOUT", "3000")
    command = [SCRIPTS / "bench_etcd.sh", "--runs", 1, "--seconds", 0.2, "--directory", directory]
    output = run(*command, "--server", program("KV_SERVER"), "--mako-raft", program("KV_MAKO_RAFT"))
    assert len(re.findall(r"\| [\d,]+ \| [\d,]+ \| [\d.]+ \|", output)) == 3, output
    assert list(directory.iterdir()) == []
