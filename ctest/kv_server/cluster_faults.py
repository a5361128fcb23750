"""Checks that MULTI across two shards with TLS is strictly serializable through random faults.

KV_SERVER, KV_MAKO_RAFT, KV_CHECKER and KV_DELAY_EMULATOR name the programs.
"""

import argparse
import random
import signal
import time
from contextlib import ExitStack, closing, contextmanager, suppress

import list_history
from fixture.cluster import REGIONS, SHARDS, key_in, two_shards
from fixture.network import Network
from fixture.processes import wait_for
from history import Command, History, Session
from soak import positive, program, scratch_directory

# With the default, the Raft log would stay complete, and no replica would load a snapshot.
SETTINGS = {"log_disk_bytes": "1 MiB"}
# The transactions with writes to both shards that each shard must answer to show that it serves.
WRITES_OF_SERVICE = 10


class SplitCommand(Command):
    def request(self, pair):
        keys = {f"{pair}.{shard}": key_in(shard, pair) for shard in SHARDS}
        return [keys.get(word, word) for word in super().request(pair)]


class SplitPairs(History):
    """Has one key of each pair in each shard. Unlike the lists, it has pipelines and blind writes."""

    def command(self, name, key=0):
        return SplitCommand(**vars(super().command(name, key)))

    def read_everything(self, address):
        with closing(Session(self, address)) as session:
            for pair in [*self.pairs]:
                session.send(pair, [self.command("MGET")])
            return session.receive()


class Campaign:
    """Each fault begins in a healthy cluster, and may leave replicas stopped."""

    def __init__(self, cluster, seed):
        self._cluster = cluster
        self._seed = seed
        self._random = random.Random(seed)
        self._lists = list_history.ListHistory()
        self._pairs = SplitPairs()

    @contextmanager
    def load(self):
        addresses = [it.address for it in self._cluster.replicas]
        with self._lists.load(addresses, self._seed), self._pairs.load(addresses, self._seed):
            self.await_service()
            yield

    def await_service(self):
        """Returns the transactions that show it."""
        since = time.monotonic_ns()

        def poll():
            self._cluster.check_running()
            first, second = (
                self._lists.writes_across_shards([it.address for it in replicas], since)
                for replicas in self._cluster.shards
            )
            return min(len(first), len(second)) >= WRITES_OF_SERVICE and first + second

        return wait_for("both shards to serve", poll)

    def choose(self, count):
        """In rounds that have each fault once."""
        faults = []
        while len(faults) < count:
            faults += self._random.sample(FAULTS, len(FAULTS))
        return faults[:count]

    def inject(self, faults):
        for fault in faults:
            shard = self._random.choice(SHARDS)
            # The checker's witness has this clock too.
            start = time.monotonic()
            print(f"{start:.3f} s: {fault.__name__}, shard {shard}", end="", flush=True)
            fault(self, shard)
            self._cluster.heal()
            healed = time.monotonic_ns()
            self.await_service()
            wait_for("a pipeline", lambda healed=healed: self._pairs.last_success > healed)
            print(f": healthy and serving after {time.monotonic() - start:.1f} s")

    def verify(self, checker, directory):
        """Call it after the load has ended."""
        self._read_lists()
        wait_for("the pairs", lambda: self._pairs.read_everything(self._cluster.leader().address))
        verdict = list_history.check(self._lists.transactions, checker, directory / "lists")
        print("The lists are strictly serializable:", verdict)
        violations = self._pairs.violations(checker, directory)
        assert not violations, f"not linearizable: {violations}"
        answered = sum(bool(it.returned) for its in self._pairs.pairs.values() for it in its)
        print(f"The pairs are linearizable: {answered} answered")
        for shard in SHARDS:
            self._check_placement(shard)
        self._cluster.insist("check")
        print("The databases are equal")
        self._tear_a_transaction()
        verdict = list_history.check(self._lists.transactions, checker, directory / "torn", 1)
        assert verdict.startswith("LostWrite"), verdict
        print("A transaction that was torn on purpose is found")

    def kill_leader(self, shard):
        self._kill([self._cluster.leader(shard)])

    def kill_follower(self, shard):
        self._kill([self._follower(shard)])

    def kill_region(self, shard):
        self._kill(self._cluster.region(self._cluster.leader(shard).name))

    def kill_all(self, _shard):
        for replica in self._random.sample(self._cluster.replicas, len(self._cluster.replicas)):
            replica.stop()

    def freeze_leader(self, shard):
        self._freeze([self._cluster.leader(shard)])

    def freeze_region(self, shard):
        self._freeze(self._cluster.region(self._cluster.leader(shard).name))

    def terminate_leader(self, shard):
        status = self._cluster.leader(shard).stop(signal.SIGTERM)
        assert status == 0, f"the leader has exited with {status}"
        self.await_service()

    def transfer(self, shard):
        leader = self._cluster.leader(shard)
        self._lead_from(self._random.choice([it for it in REGIONS if it != leader.name]))

    def restart_from_snapshot(self, shard):
        self._compact(shard)
        replica = self._follower(shard)
        self._cluster.insist("snapshot", "-P", replica.name, shard=shard)
        self._kill([replica])
        self._lead_after_load(replica)

    def wipe_leader(self, shard):
        self._compact(shard)
        replica = self._cluster.leader(shard)
        self._kill([replica])
        replica.wipe()
        self._lead_after_load(replica)

    def _follower(self, shard):
        return self._random.choice(self._cluster.followers(shard))

    def _kill(self, replicas):
        for replica in replicas:
            replica.stop()
        self.await_service()

    def _freeze(self, replicas):
        """The first replica wakes up to a read of keys that the others have written meanwhile."""
        with closing(replicas[0].connect()) as client:
            client.call("PING")
            with ExitStack() as thaws:
                for replica in replicas:
                    replica.process.freeze()
                    thaws.callback(replica.process.thaw)
                written = self.await_service()[0].appends
                # A key of the other shard would tell the replica that its epoch has ended.
                keys = [it for it in written if replicas[0] in self._cluster.shards[it.shard]]
                read = self._lists.send(client, keys, [])
            with suppress(ConnectionError):
                self._lists.receive(client, read)

    def _compact(self, shard):
        """Writes until no replica of the shard can start without a snapshot."""
        filler = [it for n in range(8) for it in (key_in(shard, f"filler{n}"), "x" * 30_000)]

        def write():
            self._cluster.leader(shard).call("MSET", *filler)
            logs = (it.log.read_bytes() for it in self._cluster.shards[shard])
            return all(b"] compacted the log" in log for log in logs)

        wait_for("a compaction", write)
        self._cluster.heal()

    def _lead_from(self, region):
        self._cluster.insist("transfer", "--to", region)

    def _lead_after_load(self, replica):
        """Only as a leader does it show the clients what it has loaded."""
        self._cluster.heal()
        wait_for("the load of a snapshot", replica.snapshots_loaded)
        self._lead_from(replica.name)

    def _read_lists(self):
        def read(shard):
            return self._lists.read_everything(self._cluster.leader(shard).address, shard)

        wait_for("the final read", lambda: all(map(read, SHARDS)))

    def _check_placement(self, shard):
        """SCAN covers one shard, so it shows that the transactions have really spanned two."""

        def scan():
            with closing(self._cluster.leader(shard).connect()) as client:
                return client.scan("COUNT", 100)

        keys = wait_for(f"the keys of shard {shard}", scan)
        assert all(key.decode().startswith(key_in(shard, "")) for key in keys), keys

    def _tear_a_transaction(self):
        """Takes back one shard's part of an answered transaction, and repeats the final read."""
        transactions = self._lists.transactions
        victim = next(it for it in reversed(transactions) if it.seen and it.writes_both_shards())
        key = victim.appends[0]
        request = "SET", key.name(), victim.seen[key]
        wait_for("a write", lambda: self._cluster.leader().call(*request) == "OK")
        self._read_lists()


FAULTS = [
    Campaign.kill_leader,
    Campaign.kill_follower,
    Campaign.kill_region,
    Campaign.kill_all,
    Campaign.freeze_leader,
    Campaign.freeze_region,
    Campaign.terminate_leader,
    Campaign.transfer,
    Campaign.restart_from_snapshot,
    Campaign.wipe_leader,
]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("count", type=positive(int), nargs="?", default=30, help="faults (30)")
    parser.add_argument("--seed", type=int, default=int(time.time()))
    parser.add_argument(
        "--rtt",
        type=positive(int),
        default=50,
        help="the round trip between the regions during the last third of the faults, in ms (50)",
    )
    options = parser.parse_args()
    server, tool, checker = map(program, ("KV_SERVER", "KV_MAKO_RAFT", "KV_CHECKER"))
    print("seed", options.seed)
    with (
        closing(Network(program("KV_DELAY_EMULATOR"))) as network,
        scratch_directory() as directory,
        closing(two_shards(directory, server, tool, network, **SETTINGS)) as cluster,
    ):
        cluster.create()
        campaign = Campaign(cluster, options.seed)
        faults, near = campaign.choose(options.count), options.count * 2 // 3
        with campaign.load():
            campaign.inject(faults[:near])
            network.set_round_trip(options.rtt)
            quickest = min(it.outcome - it.called for it in campaign.await_service()) / 1e6
            print(f"At a round trip of {options.rtt} ms, a write takes {quickest:.0f} ms or more")
            # The emulator may be early by a tick in each direction.
            assert quickest >= options.rtt - 2, "a reply has not waited for another region"
            cluster.heal()
            campaign.inject(faults[near:])
        campaign.verify(checker, directory)


if __name__ == "__main__":
    main()
