"""Runs redis-benchmark with expiring keys on one durable shard with the default settings.

No key is read and almost none is written twice, so only the sweeper frees them. The run passes if
memory and disk use level off, and if a follower restarts as quickly at the end as after a sixth of
the time. KV_SERVER and KV_MAKO_RAFT name the programs.
"""

import argparse
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass

from fixture.cluster import one_shard
from fixture.processes import CommandError, run, wait_for
from soak import positive, program, scratch_directory

KEYS = 2**31 - 1
SAMPLES = 180
ROUND_SECONDS = 2
MIB = 1 << 20
# How far the peak of the last third may exceed that of the second. Steady growth gives up to 1.5.
# Disk use varies more, because it follows the distance between snapshots.
MAX_GROWTH = {"memory": 1.1, "disk": 1.2}


class Load:
    """Runs redis-benchmark in short rounds, because it exits if the leader changes."""

    def __init__(self, shard, options):
        self._shard = shard
        self._arguments = ["-q", "-r", KEYS, "-c", options.clients, "-P", options.pipeline]
        self._arguments += ["SET", "key:__rand_int__", "x" * options.bytes, "EX", options.ttl]
        self._least = 10 * options.clients * options.pipeline
        self.stop = threading.Event()
        # Held while a replica is killed and started, which a search for the leader must not see.
        self.replicas_lock = threading.Lock()
        self.requests = self.interruptions = self.rate = 0

    def run(self):
        while not self.stop.is_set():
            wait_for("a whole round of redis-benchmark", self._run_round)

    def _run_round(self):
        with self.replicas_lock:
            host, port = self._shard.leader().address
        count = max(self._least, self.rate * ROUND_SECONDS)
        start = time.monotonic()
        try:
            run("redis-benchmark", "-h", host, "-p", port, "-n", count, *self._arguments)
        except CommandError as error:
            print("redis-benchmark was interrupted:", str(error).splitlines()[-1])
            self.interruptions += 1
            self.rate = 0
            return False
        self.requests += count
        self.rate = round(count / (time.monotonic() - start))
        return True


@dataclass
class Sample:
    seconds: float
    requests: int
    # In bytes, for each replica.
    memory: list[int]
    disk: list[int]


def stored_snapshot(status):
    return status["snapshot"]["stored"] or {"index": 0, "bytes": 0}


def entries_after_snapshot(replica):
    status = replica.status()
    return status["replica"]["commit_index"] - stored_snapshot(status)["index"]


class Run:
    def __init__(self, shard, load, seconds):
        self._shard = shard
        self._load = load
        self._seconds = seconds
        self._start = time.monotonic()
        self._samples = []
        self._restarts = []

    def measure(self, benchmark):
        names = " ".join(it.name for it in self._shard.replicas)
        print(f"seconds, requests/s | MiB in memory | MiB on disk ({names}) | snapshot")
        while self._elapsed() < self._seconds / 6:
            self._sample(benchmark)
        # The other two replicas keep running, so that the restart hides no leak.
        follower = self._shard.followers()[-1]
        entries = self._restart(follower)
        while self._elapsed() < self._seconds:
            self._sample(benchmark)
        # A restart replays what follows the snapshot, so both must be at a similar point between
        # two snapshots. If that point does not come again, the second restart counts as it is.
        while self._elapsed() < self._seconds * 7 / 6:
            if 0.8 * entries <= entries_after_snapshot(follower) <= 1.2 * entries:
                break
            self._sample(benchmark, interval=1)
        self._restart(follower)

    def report(self):
        """Returns whether the run has passed."""
        thirds = [
            [it for it in self._samples if it.seconds * 3 // self._seconds == third]
            for third in range(3)
        ]
        if min(map(len, thirds)) < 2:
            print("FAILED: the run is too short to be judged")
            return False
        rates = [
            round((it[-1].requests - it[0].requests) / (it[-1].seconds - it[0].seconds))
            for it in thirds
        ]
        print(f"{self._load.requests} requests, {self._load.interruptions} interruptions")
        # A server that has stalled would level off too.
        verdicts = {f"the throughput holds: {rates} requests/s": rates[2] > max(rates) / 2}
        for resource, limit in MAX_GROWTH.items():
            for number, replica in enumerate(self._shard.replicas):
                peaks = [max(getattr(it, resource)[number] for it in its) // MIB for its in thirds]
                claim = f"the {resource} use of {replica.name} levels off: peaks of {peaks} MiB"
                verdicts[claim] = peaks[2] <= limit * peaks[1]
        first, last = self._restarts
        claim = f"the last restart is as quick as the first: {last:.1f} s against {first:.1f} s"
        verdicts[claim] = last <= 1.5 * first + 1
        print("Each list has the three thirds of the run.")
        for claim, holds in verdicts.items():
            print("passed:" if holds else "FAILED:", claim)
        return all(verdicts.values())

    def _elapsed(self):
        return time.monotonic() - self._start

    def _sample(self, benchmark, interval=None):
        time.sleep(interval or max(1, self._seconds / SAMPLES))
        self._shard.check_running()
        if benchmark.done():
            benchmark.result()
        replicas = self._shard.replicas
        memory = [it.process.resident_bytes() for it in replicas]
        disk = [it.disk_bytes() for it in replicas]
        self._samples.append(Sample(self._elapsed(), self._load.requests, memory, disk))
        snapshot = stored_snapshot(replicas[0].status())
        print(
            f"{self._elapsed():5.0f} {self._load.rate:7}",
            *(" ".join(f"{it // MIB:5}" for it in sizes) for sizes in (memory, disk)),
            f"{snapshot['bytes'] // MIB} MiB at entry {snapshot['index']}",
            sep=" | ",
        )

    def _restart(self, replica):
        entries = entries_after_snapshot(replica)
        with self._load.replicas_lock:
            replica.stop()
            start = time.monotonic()
            replica.start()
        self._shard.insist("status", "--wait", 100)
        self._restarts.append(time.monotonic() - start)
        print(
            f"{replica.name} was killed {entries} entries after its snapshot. Status 0 took",
            f"{self._restarts[-1]:.1f} s, and it has loaded {replica.snapshots_loaded()} snapshots",
        )
        return entries


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("minutes", type=positive(float), nargs="?", default=30)
    for name, default, meaning in [
        ("--clients", 50, "connections"),
        ("--pipeline", 4, "outstanding requests of each connection"),
        ("--bytes", 100, "the length of a value"),
        ("--ttl", 10, "the seconds until a key expires"),
        ("--partitions", 1, "partitions of the shard"),
    ]:
        parser.add_argument(
            name, type=positive(int), default=default, help=f"{meaning} ({default})"
        )
    options = parser.parse_args()
    programs = program("KV_SERVER"), program("KV_MAKO_RAFT")
    with (
        scratch_directory() as directory,
        closing(one_shard(directory, *programs, options.partitions)) as shard,
    ):
        shard.create()
        load = Load(shard, options)
        endurance = Run(shard, load, options.minutes * 60)
        with ThreadPoolExecutor(1) as pool:
            try:
                endurance.measure(pool.submit(load.run))
            finally:
                load.stop.set()
        has_passed = endurance.report()
        shard.insist("check")
        print("passed: the databases are equal")
        if not has_passed:
            sys.exit(1)


if __name__ == "__main__":
    main()
