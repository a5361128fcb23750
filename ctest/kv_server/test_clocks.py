"""Replicas whose clocks differ. A fast one is an hour ahead."""

from collections.abc import Callable
from pathlib import Path

from fixture.processes import wait_for
from fixture.shard import Replica, Shard


def restart_fast(replica: Replica, library: Path) -> None:
    replica.stop()
    replica.command = [f"LD_PRELOAD={library}", *replica.command]
    replica.start()


def lead(shard: Shard, replica: Replica) -> None:
    shard.heal()
    shard.command("transfer", "--to", replica.name)
    wait_for("the new leader", lambda: shard.leader() is replica)


def has_half_an_hour(replica: Replica, key: str) -> bool:
    seconds = replica.call("TTL", key)
    return isinstance(seconds, int) and 1500 < seconds <= 1805


def test_a_fast_leader_keeps_the_time_until_another_clock_agrees(
    new_shard: Callable[..., Shard], program: Callable[[str], Path]
) -> None:
    shard = new_shard(election_ms=None)
    first, second, third = shard.replicas
    lead(shard, first)
    assert first.call("SET", "old", 1, "EX", 1800) == "OK"
    restart_fast(second, program("KV_FAST_CLOCK"))
    lead(shard, second)
    assert has_half_an_hour(second, "old")
    assert second.call("SET", "new", 1, "EX", 1800) == "OK"
    assert "s ahead of the shard's time" in second.log.read_text()
    lead(shard, first)
    assert has_half_an_hour(first, "old") and has_half_an_hour(first, "new")
    assert "shard's time" not in first.log.read_text() + third.log.read_text()

    restart_fast(third, program("KV_FAST_CLOCK"))
    wait_for("a warning", lambda: "s behind the shard's time" in first.log.read_text())
    assert shard.leader().call("GET", "old") is None


def test_a_fast_replica_that_leads_right_after_its_start_expires_nothing(
    new_shard: Callable[..., Shard], program: Callable[[str], Path]
) -> None:
    """Only one other replica returns, so the clocks are tied."""
    shard = new_shard(election_ms=None, preferred_leader="designated")
    fast, other, _ = shard.replicas
    lead(shard, fast)
    assert fast.call("SET", "key", 1, "EX", 1800) == "OK"
    shard.close()
    fast.command = [f"LD_PRELOAD={program('KV_FAST_CLOCK')}", *fast.command]
    fast.start()
    other.start()
    wait_for("the fast leader", lambda: shard.leader() is fast)
    assert has_half_an_hour(fast, "key")
