"""Compares the durable writes of kv_server with those of a bare baseline and of etcd.

All systems start once and then take turns, so that the machine's drift affects them alike. The load
goes to the leader. A figure is the median of the runs, and a ratio is the median of their ratios.
"""

from __future__ import annotations

import argparse
import math
import os
import sys
import tempfile
from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from fixture.processes import run
from systems import Baseline, Etcd, KvServer, Load, System, Writes

BASELINE, SERVER, OTHER_SERVER = "baseline", "kv_server", "other kv_server"
LOADS = [Load(1, 1), Load(64, 1), Load(4, 128)]
# The heaviest load fills the table, and takes the Raft log past its first segment, which is slower.
WARMUP_SECONDS = 2.0


@dataclass(frozen=True)
class Turn:
    """One load on one system. CPU times are in microseconds per write."""

    writes: Writes
    leader_cpu: float
    all_cpu: float
    leader_threads: dict[str, float]


def measure(system: System, load: Load, seconds: float) -> Turn:
    leader = system.leader()
    before = {host: process.cpu_seconds() for host, process in system.processes.items()}
    threads_before = system.processes[leader].cpu_seconds_by_thread()
    try:
        writes = system.write(leader, load, seconds)
    finally:
        # A replica that has ended explains a failed load, and would flatter a successful one.
        for process in system.processes.values():
            process.check_running()
    if writes.count == 0 or writes.per_second == 0:
        raise RuntimeError(f"no write was answered within {seconds} s; raise --seconds")
    scale = 1e6 / writes.count
    cpu = {
        host: scale * (process.cpu_seconds() - before[host])
        for host, process in system.processes.items()
    }
    threads = {
        name: scale * (used - threads_before.get(name, 0))
        for name, used in system.processes[leader].cpu_seconds_by_thread().items()
    }
    return Turn(writes, cpu[leader], sum(cpu.values()), threads)


def figure(values: Sequence[float | None]) -> str:
    known = [value for value in values if value is not None]
    if not known:
        return "-"
    middle = median(known)
    return f"{middle:,.0f}" if middle >= 100 else f"{middle:.3g}"


def ratios(turns: Sequence[Turn], references: Sequence[Turn]) -> list[str]:
    """Of the rate and of the leader's CPU time, each with its range."""
    pairs = list(zip(turns, references, strict=True))
    rates = [turn.writes.per_second / other.writes.per_second for turn, other in pairs]
    costs = [turn.leader_cpu / other.leader_cpu for turn, other in pairs]
    return [f"{median(each):.2f} ({min(each):.2f} to {max(each):.2f})" for each in (rates, costs)]


def print_row(*cells: str) -> None:
    print("|", " | ".join(cells), "|")


def report(load: Load, results: dict[str, list[Turn]]) -> None:
    columns = ["writes/s", "p50, us", "p99, us", "leader CPU, us", "all CPU, us"]
    columns += ["rate / baseline", "leader CPU / baseline"]
    print()
    print_row(f"{load.outstanding} outstanding", *columns)
    print("|---" * (len(columns) + 1) + "|")
    for name, turns in results.items():
        print_row(
            name,
            figure([turn.writes.per_second for turn in turns]),
            figure([turn.writes.p50_us for turn in turns]),
            figure([turn.writes.p99_us for turn in turns]),
            figure([turn.leader_cpu for turn in turns]),
            figure([turn.all_cpu for turn in turns]),
            *ratios(turns, results[BASELINE]),
        )
    if OTHER_SERVER in results:
        rate, cost = ratios(results[SERVER], results[OTHER_SERVER])
        print(f"\n{SERVER} / {OTHER_SERVER}: rate {rate}, leader CPU {cost}")


def report_threads(results: dict[str, list[Turn]]) -> None:
    print("\nThe leader's threads, in us per write:")
    for name, turns in results.items():
        parts = []
        for thread in sorted(turns[0].leader_threads):
            cpu = median(turn.leader_threads.get(thread, 0) for turn in turns)
            if cpu >= 0.05:
                parts.append(f"{thread} {cpu:.1f}")
        print(f"- {name}:", ", ".join(parts))


def start_systems(options: argparse.Namespace, cleanup: ExitStack) -> dict[str, System]:
    def new_directory(parent: Path | None = options.directory) -> Path:
        return Path(cleanup.enter_context(tempfile.TemporaryDirectory(dir=parent))).resolve()

    programs = new_directory(None)
    for name in "bare_kv", "load":
        source = Path(__file__).with_name(f"{name}.cc")
        run(os.environ.get("CXX", "c++"), "-std=c++17", "-O2", "-o", programs / name, source)
    mode = "cached" if options.cached else "direct"
    systems: dict[str, System] = {BASELINE: Baseline(mode, programs, new_directory(), cleanup)}
    for name, server in (SERVER, options.server), (OTHER_SERVER, options.other_server):
        if server:
            systems[name] = KvServer(server, programs, new_directory(), cleanup)
    if not options.no_etcd:
        print(run(options.etcd, "--version").splitlines()[0])
        systems["etcd"] = Etcd(options.etcd, new_directory(), cleanup)
    return systems


def executable(text: str) -> Path:
    if not os.path.isfile(text) or not os.access(text, os.X_OK):
        raise argparse.ArgumentTypeError(f"cannot execute {text}")
    return Path(text).resolve()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench_etcd.sh", description=__doc__)
    parser.add_argument("--server", type=executable, required=True)
    parser.add_argument("--other-server", type=executable)
    parser.add_argument("--mako-raft", help="accepted for earlier scripts, and without effect")
    parser.add_argument("--etcd", default="etcd")
    parser.add_argument("--no-etcd", action="store_true")
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=3)
    choices = [load.outstanding for load in LOADS]
    parser.add_argument("--outstanding", type=int, choices=choices, action="append")
    parser.add_argument("--directory", type=Path, default="/var/tmp")
    parser.add_argument("--cached", action="store_true")
    parser.add_argument("--threads", action="store_true")
    options = parser.parse_args()
    if options.runs < 1 or not 0 < options.seconds < math.inf:
        parser.error("--runs and --seconds must be positive")
    return options


def main() -> None:
    options = parse_options()
    file_system = run("stat", "--file-system", "--format=%T", options.directory).strip()
    cores, busy = len(os.sched_getaffinity(0)), os.getloadavg()[0]
    print(f"{cores} cores, load average {busy:.1f}; {file_system} in {options.directory}")
    if file_system == "tmpfs":
        print("Warning: nothing on tmpfs is durable. Choose a disk with --directory.")
        # Before Linux 6.6, tmpfs refuses direct I/O.
        options.cached = True
    with ExitStack() as cleanup:
        systems = start_systems(options, cleanup)
        for system in systems.values():
            system.write(system.leader(), LOADS[-1], min(WARMUP_SECONDS, 2 * options.seconds))
        print(f"Medians of {options.runs} runs of {options.seconds:g} s. CPU times are per write.")
        for load in LOADS:
            if options.outstanding and load.outstanding not in options.outstanding:
                continue
            results = defaultdict(list)
            for number in range(options.runs):
                for name in reversed(systems) if number % 2 else systems:
                    results[name].append(measure(systems[name], load, options.seconds))
            report(load, results)
            if options.threads:
                report_threads(results)
            sys.stdout.flush()


if __name__ == "__main__":
    try:
        main()
    except (OSError, RuntimeError) as error:
        sys.exit(f"bench_etcd.sh: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
