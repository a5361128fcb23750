"""Replicas whose clocks differ."""

from fixture.processes import wait_for


def test_a_follower_warns_if_its_clock_differs_from_the_leaders(new_shard, program):
    shard = new_shard(start=False)
    fast, leader, other = shard.replicas
    fast.command = [f"LD_PRELOAD={program('KV_FAST_CLOCK')}", *fast.command]
    shard.start()

    def has_warned(replica, text):
        shard.leader().call("INCR", "n")
        return text in replica.log.read_text()

    shard.command("transfer", "--to", leader.name)
    wait_for("a warning", lambda: has_warned(fast, "s ahead of the leader's"))
    shard.command("transfer", "--to", fast.name)
    wait_for("a warning", lambda: has_warned(other, "s behind the leader's"))
    assert "ahead of" not in other.log.read_text() + leader.log.read_text()
