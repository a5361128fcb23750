"""Someone with a copy of the shard's file starts the server while a replica is down."""

import copy
import ctypes
import os
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from fixture.disks import enter_mount_namespace
from fixture.processes import Process, run, wait_for
from fixture.shard import PEER_PORT, Replica, Shard

CLONE_NEWNET = 0x40000000
NOBODY = 65534
HERE, THERE = "10.78.0.1", "10.78.0.2"
SECRET = "a value that only the replicas may have"
PLAINTEXT = "MAKO_RAFT_TLS_MODE=off"

Impostor = Callable[..., Replica]


@pytest.fixture
def impostor(directory: Path) -> Iterator[Impostor]:
    """Starts a copy of a stopped replica with no data. The copy itself refuses nobody."""
    with ExitStack() as stack:

        def start(replica: Replica, *prefix: object) -> Replica:
            other = copy.copy(replica)
            other.data = directory / f"impostor-{replica.name}"
            other.log = other.data.with_suffix(".log")
            other.command = [PLAINTEXT, "MAKO_RAFT_CONTROL_SOCKET=off", *prefix, *replica.command]
            other.start()
            stack.callback(lambda: other.is_started and other.stop())
            return other

        yield start


@pytest.fixture
def other_machine(directory: Path) -> Iterator[list[str]]:
    """Moves this process into a network with one other machine. Returns a prefix for its commands."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        pytest.skip("a network namespace needs root")
    machine = Process("unshare", "--net", "sleep", "infinity", log=directory / "machine.log")
    namespace = f"/proc/{machine.pid}/ns/net"
    wait_for("a namespace", lambda: os.readlink(namespace) != os.readlink("/proc/self/ns/net"))
    prefix = ["nsenter", f"--net={namespace}"]
    run("ip", "link", "add", "wan", "type", "veth", "peer", "name", "wan", "netns", machine.pid)
    for place, address in ([], HERE), (prefix, THERE):
        setup = f"ip link set lo up; ip address add {address}/24 dev wan; ip link set wan up"
        run(*place, "sh", "-ec", setup)
    yield prefix
    machine.stop()


def has_secret(replica: Replica) -> bool:
    replica.process.check_running()
    files = (path for path in replica.data.rglob("*") if path.is_file())
    return any(SECRET.encode() in path.read_bytes() for path in files)


def await_message(replicas: list[Replica], text: str) -> None:
    wait_for(text, lambda: all(text in it.log.read_text() for it in replicas))


def restart_with_plaintext(replicas: list[Replica]) -> None:
    for replica in replicas:
        replica.stop()
        replica.command = [PLAINTEXT, *replica.command]
        replica.start()


def start_with_secret(shard: Shard) -> None:
    shard.heal()
    client = shard.leader().connect()
    assert client.pipeline(("AUTH", "password"), ("SET", "key", SECRET)) == ["OK", "OK"]
    wait_for("all copies", lambda: all(map(has_secret, shard.replicas)))


def test_another_user_gets_nothing_unless_tls_is_off(
    new_shard: Callable[..., Shard], impostor: Impostor
) -> None:
    if os.geteuid() != 0:
        pytest.skip("another user needs root")
    shard = new_shard(password="password", shard_name="orders", election_ms=None, start=False)
    start_with_secret(shard)
    # This replica dials the first, and is dialled by the last.
    first, absent, last = shard.replicas
    absent.stop()
    # The capability only lets it use the test's files.
    rights = [f"--reuid={NOBODY}", "--inh-caps=+dac_override", "--ambient-caps=+dac_override"]
    stranger = impostor(absent, "setpriv", *rights, "--pdeathsig=KILL")
    await_message([first, last], f"it runs as user {NOBODY}")
    assert stranger.status()["replica"]["connected"] == [] and not has_secret(stranger)

    restart_with_plaintext([first, last])
    wait_for("the copy that plaintext allows", lambda: has_secret(stranger))


def test_another_machine_gets_nothing_unless_tls_is_off(
    other_machine: list[str], new_shard: Callable[..., Shard], impostor: Impostor, directory: Path
) -> None:
    shard = new_shard(password="password", shard_name="orders", election_ms=None, start=False)
    absent, *others = shard.replicas
    shard.file.write_text(shard.file.read_text().replace(f'"{absent.host}"', '"p0.test"'))
    hosts = directory / "hosts"
    hosts.write_text(f"{absent.host} p0.test\n")
    enter_mount_namespace()
    run("mount", "--bind", hosts, "/etc/hosts")
    start_with_secret(shard)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((HERE, PEER_PORT))
    for change in ("add", "p3"), ("update", "p0"):
        refusal = shard.command("member", *change, f"{THERE}:{PEER_PORT}", status=1)
        assert f"would be at {THERE}" in refusal and "raft.tls.mode: off" in refusal

    # The name moves to the other machine while the others run.
    absent.stop()
    hosts.write_text(f"{THERE} p0.test\n")
    stranger = impostor(absent, *other_machine)
    await_message([stranger], "clients connect to")
    # The log reports an unreachable peer only every 30 seconds, but the status is current.
    cause = f"its address is {THERE}"
    wait_for(cause, lambda: all(cause in str(it.status()) for it in others))
    assert not has_secret(stranger)
    refusal = run("env", f"MAKO_RAFT_DATA_DIR={absent.data}", *absent.command, status=1)
    assert f"p0 is at p0.test ({THERE})" in refusal and PLAINTEXT in refusal

    restart_with_plaintext(others)
    wait_for("the copy that plaintext allows", lambda: has_secret(stranger))
