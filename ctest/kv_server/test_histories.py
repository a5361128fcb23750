"""Linearizability under faults."""

import random
import time
from collections import Counter
from contextlib import closing, suppress

from fixture.processes import CommandError, run, wait_for
from history import History, Session


def execute(history, replica, pairs, name):
    with closing(Session(history, replica.address)) as session:
        for pair in pairs:
            session.send(pair, [history.command(name)])
        return session.receive()


def await_progress(history):
    start = time.monotonic_ns()
    wait_for("a successful request", lambda: history.last_success > start)


def insist(shard, *command):
    """Repeats a command that an election has interrupted. A difference still fails at once."""

    def attempt():
        try:
            return shard.command(*command)
        except CommandError as error:
            if error.status not in (1, 3):
                raise
            print(error)
            return None

    wait_for(f"mako-raft {command[0]}", attempt)


def kill(shard, history, victim):
    victim.stop()
    await_progress(history)


def wipe(shard, history, victim):
    insist(shard, "snapshot", "-P", shard.leader().name)
    kill(shard, history, victim)
    victim.wipe()


def freeze(shard, history, victim):
    """The victim wakes up to a read of keys that the others have overwritten."""
    pair = history.next_pair()
    with closing(Session(history, victim.address)) as session:
        # A reply on a later connection shows that this one has been accepted.
        victim.call("PING")
        victim.process.freeze()
        try:
            wait_for("a write", lambda: execute(history, shard.leader(victim), [pair], "MSET"))
            session.send(pair, [history.command("GET")])
        finally:
            victim.process.thaw()
        with suppress(ConnectionError):
            session.receive()


def transfer(shard, history, victim):
    followers = shard.followers()
    insist(shard, "transfer", "--to", (victim if victim in followers else followers[0]).name)


def check_history_through_faults(faults, server, new_shard, directory, program, seed):
    """Returns how many replicas were rebuilt, and how many requests had each result."""
    checker = program("KV_CHECKER")
    shard = new_shard(
        server=server, election_ms=300, log_disk_bytes="1 MiB", log_memory_bytes="1 MiB"
    )
    shard.compact()
    shard.heal()
    rng = random.Random(seed)
    history = History()
    counts = Counter()
    with history.load([it.address for it in shard.replicas], seed):
        for fault in rng.sample([kill, wipe, freeze, transfer] * (faults // 4), faults):
            victim = shard.leader() if rng.random() < 0.7 else rng.choice(shard.followers())
            start = time.monotonic()
            await_progress(history)
            fault(shard, history, victim)
            shard.heal()
            print(f"{fault.__name__} {victim.name}: {time.monotonic() - start:.1f} s")
            counts["rebuilt"] += fault is wipe and victim.snapshots_loaded() > 0
    # A write that was lost after the clients had left its pair shows only here.
    wait_for("the last reads", lambda: execute(history, shard.leader(), [*history.pairs], "MGET"))

    for operations in history.pairs.values():
        for it in operations:
            counts["refused" if it.is_refused else "answered" if it.returned else "unknown"] += 1
            for command in (command for command in it.commands if command.expected):
                counts["swapped"] += f"get:{command.key}:{command.expected}" in it.steps
    print(dict(counts))
    assert history.violations(checker, directory) == []
    insist(shard, "check")
    return counts


def test_histories_are_linearizable_through_100_faults(new_shard, directory, program, seed):
    counts = check_history_through_faults(100, "KV_SERVER", new_shard, directory, program, seed)
    assert all(counts[it] for it in ("rebuilt", "refused", "answered", "unknown", "swapped"))


def test_a_planted_stale_read_is_found(new_shard, directory, program):
    checker = program("KV_CHECKER")
    shard = new_shard(server="KV_STALE_SERVER", election_ms=300)
    history = History()
    # The thawed leader may learn of its successor before it sees the read.
    for attempt in range(1, 26):
        shard.heal()
        freeze(shard, history, shard.leader())
        if history.violations(checker, directory):
            print(f"found by freeze {attempt}")
            return
    raise AssertionError("every history was accepted")


def test_the_model_judges_known_histories(directory, program):
    legal = {
        "concurrent_read": ["1 1 4 set:0:a", "2 2 3 get:0:"],
        "late_unknown_write": ["1 1 never set:0:a", "2 2 3 get:0:", "2 4 5 get:0:a"],
        "lost_unknown_write": ["1 1 never set:0:a", "2 2 3 get:0:"],
        "unknown_swap": ["1 1 2 set:0:a", "1 3 never swap:0:a:b", "2 4 5 differs:0:a"],
    }
    illegal = {
        "two_swaps_win": ["1 1 2 set:0:a", "1 3 5 get:0:a swap:0:a:b", "2 3 5 get:0:a swap:0:a:c"],
        "swap_fails_wrongly": ["1 1 2 set:0:a", "2 3 4 differs:0:a swap:0:a:b"],
        "stale_read": ["1 1 2 set:0:a", "2 3 4 get:0:"],
        "read_overtakes_write": ["1 1 3 set:0:a", "1 2 4 get:0:"],
        "write_overtakes_read": ["1 1 3 get:0:a", "1 2 4 set:0:a"],
        "applied_twice": ["1 1 never append:0:a", "2 2 3 get:0:aa"],
        "torn_transaction": ["1 1 4 set:0:a set:1:a", "2 2 3 get:0:a get:1:"],
        "gap_in_pipeline": ["1 1 never set:0:a", "1 2 never set:1:b", "2 3 4 get:0: get:1:b"],
    }
    for name, lines in (legal | illegal).items():
        (directory / name).write_text("\n".join(lines))
        run(program("KV_CHECKER"), directory / name, status=int(name in illegal))
