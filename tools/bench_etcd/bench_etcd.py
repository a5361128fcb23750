"""Compares the durable writes per second of kv_server and etcd, with three replicas each.

Both run with their default settings, one at a time, and the load goes to the leader. h2load calls
etcd's gRPC interface and always writes the same key, which keeps etcd's index small.
redis-benchmark writes a new key each time, so that the writes can be counted afterwards.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import re
import statistics
import sys
import tempfile
from collections import defaultdict
from contextlib import ExitStack, closing
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from fixture.processes import TIMEOUT, Process, private_host, run, wait_for
from fixture.shard import Shard

# redis-benchmark replaces each half with twelve random digits.
KEY = "__rand_int__" * 2
VALUE = "v" * 100


@dataclass(frozen=True)
class Load:
    name: str
    connections: int
    depth: int


@dataclass(frozen=True)
class Result:
    rate: float
    leader_us_per_write: float


LOADS = [
    Load("1 client", 1, 1),
    Load("64 clients", 64, 1),
    Load("512 requests on 4 connections", 4, 128),
]


class Etcd:
    name = "etcd"
    _CLIENT_PORT, _PEER_PORT = 12379, 12380

    def __init__(self, options: argparse.Namespace, directory: Path, cleanup: ExitStack) -> None:
        hosts = [private_host() for _ in range(3)]
        peers = {host: f"http://{host}:{self._PEER_PORT}" for host in hosts}
        processes = {}
        for host, peer in peers.items():
            url = f"http://{host}:{self._CLIENT_PORT}"
            process = processes[host] = Process(
                options.etcd,
                f"--name={host}",
                f"--data-dir={directory / host}",
                f"--listen-client-urls={url}",
                f"--advertise-client-urls={url}",
                f"--listen-peer-urls={peer}",
                f"--initial-advertise-peer-urls={peer}",
                "--initial-cluster=" + ",".join(map("=".join, peers.items())),
                log=directory / f"etcd-{host}.log",
            )
            cleanup.callback(process.stop)
            cleanup.callback(process.check_running)
        self._leader = wait_for("etcd's leader", lambda: next(filter(self._leads, peers), None))
        self.leader_process = processes[self._leader]
        # A PutRequest has the key in field 1 and the value in field 2. gRPC adds a header.
        put = b"\x0a%c%b\x12%c%b" % (len(KEY), KEY.encode(), len(VALUE), VALUE.encode())
        self._request = directory / "request"
        self._request.write_bytes(b"\0" + len(put).to_bytes(4, "big") + put)

    def write(self, load: Load, count: int, timeout: float) -> float:
        output = run(
            *("h2load", "-n", count, "-c", load.connections, "-m", load.depth, "-d", self._request),
            *("-H", "content-type: application/grpc", "-H", "te: trailers"),
            f"http://{self._leader}:{self._CLIENT_PORT}/etcdserverpb.KV/Put",
            timeout=timeout,
        )
        return float(re.findall(r"([\d.]+) req/s", output)[0])

    def count_writes(self) -> int:
        return int(self._status(self._leader)["header"]["revision"]) - 1

    def _leads(self, host: str) -> bool:
        status = self._status(host)
        return "leader" in status and status["leader"] == status["header"]["member_id"]

    def _status(self, host: str) -> Any:
        with closing(HTTPConnection(host, self._CLIENT_PORT, timeout=TIMEOUT)) as connection:
            connection.request("POST", "/v3/maintenance/status", "{}")
            return json.load(connection.getresponse())


class KvServer:
    name = "kv_server"

    def __init__(self, options: argparse.Namespace, directory: Path, cleanup: ExitStack) -> None:
        shard = Shard(directory, [options.server], options.mako_raft, {})
        cleanup.callback(shard.close)
        shard.start()
        self._leader = shard.leader()
        self.leader_process = self._leader.process
        self._runs = 0

    def write(self, load: Load, count: int, timeout: float) -> float:
        # Two runs can have the same seed, so each has its own prefix.
        self._runs += 1
        output = run(
            *("redis-benchmark", "-h", self._leader.host, "-p", self._leader.port, "-q"),
            *("-n", count, "-c", load.connections, "-P", load.depth, "-r", 2**31 - 1),
            *("SET", f"{self._runs}{KEY}", VALUE),
            timeout=timeout,
        )
        return float(re.findall(r"([\d.]+) requests per second", output)[0])

    def count_writes(self) -> int:
        with closing(self._leader.connect()) as client:
            return len(client.scan("COUNT", 100))


def measure(kind: type[Etcd | KvServer], options: argparse.Namespace) -> dict[Load, Result]:
    """Runs all loads on a new cluster. A warm-up tells how many writes fill the time."""
    results = {}
    with tempfile.TemporaryDirectory(dir=options.directory) as directory, ExitStack() as cleanup:
        system = kind(options, Path(directory).resolve(), cleanup)
        written = 0
        for load in LOADS:
            window = load.connections * load.depth
            rate = 1000.0
            for seconds in options.seconds / 10, options.seconds / 4, options.seconds:
                count = math.ceil(rate * seconds / window) * window
                cpu_before = system.leader_process.cpu_seconds()
                rate = system.write(load, count, TIMEOUT + 20 * seconds)
                cpu = system.leader_process.cpu_seconds() - cpu_before
                results[load] = Result(rate, cpu * 1e6 / count)
                written += count
        if (stored := system.count_writes()) != written:
            raise RuntimeError(f"{kind.name} has stored {stored} writes instead of {written}")
    return results


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench_etcd.sh", description=__doc__)
    parser.add_argument("--server", type=Path, required=True)
    parser.add_argument("--mako-raft", type=Path, required=True)
    parser.add_argument("--etcd", default="etcd")
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--directory", type=Path, default="/var/tmp")
    options = parser.parse_args()
    if options.runs < 1 or not 0 < options.seconds < math.inf:
        parser.error("--runs and --seconds must be positive")
    for program in options.server, options.mako_raft:
        if not os.access(program, os.X_OK):
            parser.error(f"cannot execute {program}")
    options.server, options.mako_raft = options.server.resolve(), options.mako_raft.resolve()
    return options


def main() -> None:
    options = parse_options()
    version = run(options.etcd, "--version").splitlines()[0]
    file_system = run("stat", "--file-system", "--format=%T", options.directory).strip()
    print(f"{version}; {len(os.sched_getaffinity(0))} cores; {file_system} in {options.directory}")
    if file_system == "tmpfs":
        print("Warning: nothing on tmpfs is durable. Choose a disk with --directory.")
    kinds: list[type[Etcd | KvServer]] = [Etcd, KvServer]
    rates, costs = defaultdict(list), defaultdict(list)
    for number in range(1, options.runs + 1):
        for kind in kinds if number % 2 else reversed(kinds):
            for load, result in measure(kind, options).items():
                rates[kind, load].append(result.rate)
                costs[kind, load].append(result.leader_us_per_write)
                print(f"run {number}, {kind.name}, {load.name}: {result.rate:,.0f}/s", flush=True)
    print(f"\n| durable writes/s, median of {options.runs} | etcd | kv_server | ratio |")
    print("|---|---|---|---|")
    for load in LOADS:
        theirs, ours = (statistics.median(rates[kind, load]) for kind in kinds)
        print(f"| {load.name} | {theirs:,.0f} | {ours:,.0f} | {ours / theirs:.1f} |")
    print("\n| the leader's CPU time per write | etcd | kv_server |\n|---|---|---|")
    for load in LOADS:
        theirs, ours = (statistics.median(costs[kind, load]) for kind in kinds)
        print(f"| {load.name} | {theirs:.1f} us | {ours:.1f} us |")


if __name__ == "__main__":
    try:
        main()
    except (OSError, RuntimeError) as error:
        sys.exit(f"bench_etcd.sh: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
