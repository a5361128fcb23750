"""Times what a user waits for, beside a baseline. scripts/bench.sh --waits runs it."""

import argparse
import json
import os
import shutil
import socket
import statistics
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from pathlib import Path

PROCESSES = ["a", "b", "c"]
BLOCK_BYTES = 1 << 20
TIMEOUT_S = 120
# The number of logs and their length.
INPUTS = {"small": (100, 100), "many": (100_000, 100), "large": (8_000, 64_000)}

# A job, its seconds, and those of its baseline.
Result = tuple[str, float, float]


def seconds_of(job: Callable[[], object]) -> float:
    start = time.perf_counter()
    job()
    return time.perf_counter() - start


def files_in(path: Path) -> list[Path]:
    files = [path] if path.is_file() else [file for file in path.rglob("*") if file.is_file()]
    return [file for file in files if not file.name.startswith("spare-")]


def evict(path: Path) -> None:
    """Drops the files from the page cache, so that a job and its baseline both read the disk."""
    for file in files_in(path):
        with file.open("rb") as opened:
            os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def read_seconds(path: Path) -> float:
    evict(path)
    command = ["cat", *map(str, files_in(path))]
    seconds = seconds_of(lambda: subprocess.run(command, stdout=subprocess.DEVNULL, check=True))
    evict(path)
    return seconds


def copy_seconds(file: Path) -> float:
    evict(file)
    copy = file.with_name("copy")
    command = ["dd", f"if={file}", f"of={copy}", f"bs={BLOCK_BYTES}", "conv=fsync", "status=none"]
    seconds = seconds_of(lambda: subprocess.run(command, check=True))
    copy.unlink()
    evict(file)
    return seconds


class Shard:
    """Replicas on loopback, in a new directory."""

    def __init__(self, options: argparse.Namespace, directory: Path, partitions: int) -> None:
        self.options = options
        self.directory = directory
        self.file = directory / "shard.yml"
        self.partitions = partitions
        self.replicas: dict[str, subprocess.Popen[str]] = {}

    def configure(self, processes: list[str], settings: dict[str, object]) -> None:
        with ExitStack() as stack:
            listeners = [
                stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in processes
            ]
            ports = dict(zip(processes, (each.getsockname()[1] for each in listeners), strict=True))
        # A process listens only on the port of its first site.
        rows = [
            [
                f"{name}{row}:{ports[name] if row == 0 else 1_000 * (1 + column) + row}"
                for column, name in enumerate(processes)
            ]
            for row in range(self.partitions)
        ]
        sites = {f"{name}{row}": name for name in processes for row in range(self.partitions)}
        hosts = dict.fromkeys(processes, "127.0.0.1")
        settings = {"control_socket": f"{self.directory}/{{process}}.socket", **settings}
        text = {"site": {"server": rows}, "process": sites, "host": hosts, "raft": settings}
        self.file.write_text(json.dumps(text))

    def start(self, name: str) -> None:
        environment = {"RUST_LOG": "error", **os.environ}
        environment["MAKO_RAFT_DATA_DIR"] = str(self.directory / name)
        self.replicas[name] = subprocess.Popen(
            [self.options.host, "serve", self.file, name],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env=environment,
        )

    def kill(self, *names: str) -> None:
        for name in names:
            with self.replicas.pop(name) as replica:
                replica.kill()

    def run(self, *arguments: object) -> float:
        """Returns the seconds that `mako-raft` takes."""
        command = [self.options.mako_raft, *map(str, arguments)]
        start = time.perf_counter()
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise RuntimeError(f"{' '.join(command)}: {result.stdout}{result.stderr}")
        return time.perf_counter() - start

    def await_health(self) -> None:
        self.run("status", "-f", self.file, "--wait", TIMEOUT_S)

    def start_all(self) -> None:
        for name in PROCESSES:
            self.start(name)
        self.await_health()

    def commit(self, logs: int, log_bytes: int) -> None:
        leader = self.replicas[PROCESSES[0]]
        print(logs, log_bytes, file=leader.stdin, flush=True)
        if leader.stdout is None or leader.stdout.readline() != "done\n":
            raise RuntimeError("the leader has failed")


@contextmanager
def new_shard(options: argparse.Namespace, partitions: int = 24) -> Iterator[Shard]:
    with tempfile.TemporaryDirectory(dir=options.data) as directory:
        shard = Shard(options, Path(directory).resolve(), partitions)
        try:
            yield shard
        finally:
            shard.kill(*shard.replicas)


def fill_and_archive(shard: Shard, archive: Path, logs: int, log_bytes: int) -> str:
    """Returns a time to which the archive restores all those logs."""
    command = [shard.options.mako_raft, "archive", "run", "-f", shard.file, archive]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as archiver:
        try:
            repeat_until_done(lambda: shard.run("archive", "status", archive))
            shard.commit(logs, log_bytes)
            end = datetime.fromtimestamp(int(time.time()) + 3, UTC).isoformat()
            repeat_until_done(lambda: restore(shard, archive, "--time", end))
        finally:
            archiver.terminate()
    return end


def repeat_until_done(attempt: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            attempt()
            return
        except RuntimeError:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.1)


def restore(shard: Shard, source: Path, *options: str) -> float:
    target = shard.directory / "restored"
    seconds = shard.run("restore", "-f", shard.file, "-P", "a", "-r", target, source, *options)
    shutil.rmtree(target)
    return seconds


def rebuild(shard: Shard, name: str) -> float:
    shard.kill(name)
    shutil.rmtree(shard.directory / name)
    return seconds_of(lambda: shard.start(name)) + seconds_of(shard.await_health)


def time_files(options: argparse.Namespace, size: str) -> Iterator[Result]:
    with new_shard(options) as shard:
        shard.configure(PROCESSES, {"bootstrap": "auto"})
        shard.start_all()
        archive, backup = shard.directory / "archive", shard.directory / "backup"
        end = fill_and_archive(shard, archive, *INPUTS[size])
        for _ in range(options.runs):
            backup.unlink(missing_ok=True)
            yield (
                "backup",
                shard.run("backup", "-f", shard.file, "-o", backup),
                copy_seconds(backup),
            )
            yield "restore", restore(shard, backup), copy_seconds(backup)
            yield "log verify, backup", shard.run("log", "verify", backup), read_seconds(backup)
            baseline = read_seconds(archive)
            yield "archive verify", shard.run("archive", "verify", archive), baseline
            evict(archive)
            yield "restore --time", restore(shard, archive, "--time", end), copy_seconds(backup)
            # A save, a copy and a load.
            baseline = copy_seconds(backup) + copy_seconds(backup) + read_seconds(backup)
            yield "rebuild", rebuild(shard, "c"), baseline
        shard.kill(*PROCESSES)
        for _ in range(options.runs):
            evict(shard.directory / "a")
            seconds = shard.run("log", "verify", shard.directory / "a")
            yield "log verify, directory", seconds, read_seconds(backup)


def time_calls(options: argparse.Namespace) -> Iterator[Result]:
    with new_shard(options, partitions=1) as shard:
        shard.configure(["a"], {"durability": "memory"})

        def measure(*program: str) -> list[float]:
            command = [*program, str(shard.file), "a", str(options.calls)]
            output = subprocess.check_output(command, env={**os.environ, "RUST_LOG": "error"})
            return [float(microseconds) / 1e6 for microseconds in output.split()]

        for _ in range(options.runs):
            baselines = measure(options.bench, "calls")
            for interface in "c", "c++", "mako":
                jobs = [f"submit, {interface}", f"read barrier, {interface}"]
                yield from zip(jobs, measure(options.host, interface), baselines, strict=True)


def time_partitions(options: argparse.Namespace) -> Iterator[Result]:
    def measure(partitions: int) -> list[float]:
        with new_shard(options, partitions) as shard:
            shard.configure(PROCESSES, {"bootstrap": "auto"})
            return [seconds_of(shard.start_all), shard.run("status", "-f", shard.file)]

    for _ in range(options.runs):
        yield from zip(["start", "status"], measure(240), measure(24), strict=True)


def report(group: str, results: Iterator[Result]) -> None:
    jobs: dict[str, list[tuple[float, float, float]]] = defaultdict(list)
    for job, seconds, baseline in results:
        jobs[job].append((1e3 * seconds, 1e3 * baseline, seconds / baseline))
    for job, runs in jobs.items():
        ms, baseline_ms, ratio = map(statistics.median, zip(*runs, strict=True))
        print(f"| {group} | {job} | {ms:.4g} | {baseline_ms:.4g} | {ratio:.1f} |", flush=True)


def main() -> None:
    groups = [*INPUTS, "calls", "partitions"]
    parser = argparse.ArgumentParser(prog="scripts/bench.sh --waits", description=__doc__)
    parser.add_argument("--only", action="append", choices=groups, help="may be repeated")
    parser.add_argument("--runs", type=int, default=3, help="of which the median counts")
    parser.add_argument("--calls", type=int, default=20_000, help="for each interface in a run")
    parser.add_argument("--data", required=True, help="a directory on the disk to measure")
    for program in "--host", "--mako-raft", "--bench":
        parser.add_argument(program, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    print("| group | job | ms | baseline, ms | ratio |\n|---|---|---|---|---|")
    for group in options.only or groups:
        if group == "calls":
            report(group, time_calls(options))
        elif group == "partitions":
            report(group, time_partitions(options))
        else:
            report(group, time_files(options, group))


if __name__ == "__main__":
    main()
