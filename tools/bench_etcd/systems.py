"""The systems that are compared. Each has three replicas on loopback, and default settings."""

from __future__ import annotations

import json
import re
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from fixture.processes import TIMEOUT, Process, private_host, run, wait_for
from fixture.shard import CLIENT_PORT, PEER_PORT, Shard


@dataclass(frozen=True)
class Load:
    connections: int
    depth: int

    @property
    def outstanding(self) -> int:
        return self.connections * self.depth


@dataclass(frozen=True)
class Writes:
    count: int
    per_second: float
    p50_us: float | None = None
    p99_us: float | None = None


class System(ABC):
    """The replicas of each subclass run until its `cleanup` is closed."""

    def __init__(self) -> None:
        self.processes: dict[str, Process] = {}

    @abstractmethod
    def leader(self) -> str:
        """Waits for a leader, and returns its host, which is a key of `processes`."""

    @abstractmethod
    def write(self, host: str, load: Load, seconds: float) -> Writes:
        """Fails if a write is refused."""

    def _start(self, host: str, command: Sequence[object], log: Path, cleanup: ExitStack) -> None:
        self.processes[host] = Process(*command, log=log)
        cleanup.callback(self.processes[host].stop)


class RespSystem(System):
    """A server for the SETs of load.cc, which checks every reply."""

    def __init__(self, programs: Path) -> None:
        super().__init__()
        self._load = programs / "load"

    def write(self, host: str, load: Load, seconds: float) -> Writes:
        command = [self._load, f"{host}:{CLIENT_PORT}", load.connections, load.depth, seconds]
        count, elapsed, p50, p99 = run(*command, timeout=2 * TIMEOUT + seconds).split()
        return Writes(int(count), int(count) / float(elapsed), float(p50), float(p99))


class Baseline(RespSystem):
    def __init__(self, mode: str, programs: Path, directory: Path, cleanup: ExitStack) -> None:
        super().__init__(programs)
        hosts = [private_host() for _ in range(3)]
        self._leader = hosts[0]
        for host in hosts:
            # The leader also gets the addresses of its followers.
            named = hosts if host == self._leader else [host]
            addresses = [f"{name}:{CLIENT_PORT}" for name in named]
            command = [programs / "bare_kv", mode, directory / host, *addresses]
            self._start(host, command, directory / f"baseline-{host}.log", cleanup)

    def leader(self) -> str:
        return self._leader


class KvServer(RespSystem):
    def __init__(self, server: Path, programs: Path, directory: Path, cleanup: ExitStack) -> None:
        super().__init__(programs)
        # The benchmark runs none of the shard's commands, so the tool need not exist.
        self._shard = Shard(directory, [server], Path("mako-raft"), {"bootstrap": "auto"})
        cleanup.callback(self._shard.close)
        self._shard.start()
        self.processes = {replica.host: replica.process for replica in self._shard.replicas}

    def leader(self) -> str:
        return self._shard.leader().host


class Etcd(System):
    """h2load calls the gRPC interface. It always writes the same key, which keeps the index small."""

    def __init__(self, program: str, directory: Path, cleanup: ExitStack) -> None:
        super().__init__()
        hosts = [private_host() for _ in range(3)]
        peers = {host: f"http://{host}:{PEER_PORT}" for host in hosts}
        for host, peer in peers.items():
            url = f"http://{host}:{CLIENT_PORT}"
            command = [
                program,
                f"--name={host}",
                f"--data-dir={directory / host}",
                f"--listen-client-urls={url}",
                f"--advertise-client-urls={url}",
                f"--listen-peer-urls={peer}",
                f"--initial-advertise-peer-urls={peer}",
                "--initial-cluster=" + ",".join(map("=".join, peers.items())),
            ]
            self._start(host, command, directory / f"etcd-{host}.log", cleanup)
        # A PutRequest has the key in field 1 and the value in field 2. gRPC adds a header.
        key, value = b"k" * 24, b"v" * 100
        put = b"\x0a%c%b\x12%c%b" % (len(key), key, len(value), value)
        self._request = directory / "request"
        self._request.write_bytes(b"\0" + len(put).to_bytes(4, "big") + put)

    def leader(self) -> str:
        return wait_for("etcd's leader", lambda: next(filter(self._leads, self.processes), None))

    def write(self, host: str, load: Load, seconds: float) -> Writes:
        before = self._revision(host)
        output = run(
            *("h2load", "-D", f"{max(1, round(seconds * 1000))}ms", "-d", self._request),
            *("-c", load.connections, "-m", load.depth),
            *("-H", "content-type: application/grpc", "-H", "te: trailers"),
            f"http://{host}:{CLIENT_PORT}/etcdserverpb.KV/Put",
            timeout=TIMEOUT + seconds,
        )
        # gRPC reports errors with HTTP status 200, so only the revision shows what was written.
        stored = self._revision(host) - before
        answered = int(re.findall(r"(\d+) succeeded", output)[0])
        if stored < answered:
            raise RuntimeError(f"etcd has answered {answered} writes, but stored only {stored}")
        return Writes(stored, float(re.findall(r"([\d.]+) req/s", output)[0]))

    def _revision(self, host: str) -> int:
        return int(self._status(host)["header"]["revision"])

    def _leads(self, host: str) -> bool:
        self.processes[host].check_running()
        status = self._status(host)
        return "leader" in status and status["leader"] == status["header"]["member_id"]

    def _status(self, host: str) -> Any:
        with closing(HTTPConnection(host, CLIENT_PORT, timeout=TIMEOUT)) as connection:
            connection.request("POST", "/v3/maintenance/status", "{}")
            return json.load(connection.getresponse())
