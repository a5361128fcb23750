"""The fixtures of all tests. CMakeLists.txt passes the built programs in the environment."""

import os
import shutil
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from fixture.client import Client
from fixture.processes import Process, private_host, wait_for
from fixture.shard import Shard


def pytest_sessionfinish(session, exitstatus):
    """ctest recognises a skipped test by its exit status."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if exitstatus == 0 and "skipped" in reporter.stats:
        session.exitstatus = 77


@pytest.fixture
def program():
    """Finds a program by an environment variable or on the PATH, or else skips the test."""

    def find(name):
        if path := os.environ.get(name) or shutil.which(name):
            return Path(path)
        pytest.skip(f"{name} is missing; scripts/test.sh --full provides it")

    return find


@pytest.fixture
def seed():
    return int(os.environ.get("KV_SEED", "1"))


@pytest.fixture
def directory(request):
    """A temporary directory, which is kept after a failure."""
    path = Path(tempfile.mkdtemp(prefix="kv-test-"))
    failures = request.session.testsfailed
    yield path
    if request.session.testsfailed == failures:
        shutil.rmtree(path)
        return
    for log in sorted(path.glob("*.log")):
        print(f"--- {log}", *log.read_text(errors="replace").splitlines()[-25:], sep="\n")


@pytest.fixture
def new_shard(directory, program):
    """By default, the election timeout is so long that a busy machine causes no election.

    A setting that is None keeps the library's default.
    """
    with ExitStack() as shards:

        def create(*options, server="KV_SERVER", password=None, start=True, **settings):
            settings = {"election_ms": 10_000, "busy_poll_us": 0, **settings}
            settings = {name: value for name, value in settings.items() if value is not None}
            command = [program(server), *options]
            # Mako has a worker for each partition.
            partitions = 2 if command[0].name.startswith("mako_") else 1
            tool = program("KV_MAKO_RAFT")
            created = Shard(directory, command, tool, settings, password, partitions)
            shards.enter_context(closing(created))
            if start:
                created.start()
            return created

        yield create


@pytest.fixture
def shard(new_shard):
    return new_shard()


@pytest.fixture
def redis(directory, program):
    # Both are one program, which acts by its name. Debian's redis-server is such a link too.
    server = directory / "redis-server"
    server.symlink_to(program("redis-check-rdb"))
    host, port = private_host(), 16379
    options = ["--bind", host, "--port", port, "--dir", directory, "--save", ""]
    process = Process(server, *options, log=directory / "redis.log")
    yield wait_for("redis-server", lambda: Client((host, port)))
    process.stop()
