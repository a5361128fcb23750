"""Transactions that read lists in two shards and append to them, and the record of what they saw.

A list is a string of the ids of its writers, so the order of its versions is known, and the whole
history can be judged at once. The clients move through overlapping groups of keys, which keeps the
lists short. They never repeat a request.
"""

from __future__ import annotations

import binascii
import itertools
import random
import re
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from fixture.client import Address, Client, Reply, Request, is_refused, is_unknown
from fixture.cluster import SHARDS, key_in
from fixture.processes import run

CLIENTS_PER_REPLICA = 3
SLOTS = range(2)
ANSWERS_PER_GROUP = 100


class Key(NamedTuple):
    shard: int
    group: int
    slot: int

    def label(self) -> str:
        return f"{self.shard}:{self.group}:{self.slot}"

    def name(self) -> str:
        return key_in(self.shard, self.label())


@dataclass
class Transaction:
    """Reads its keys, and then appends to some of them."""

    id: int
    keys: list[Key]
    appends: list[Key]
    called: int
    purpose: str = "ordinary"
    # The time of the reply, "refused" or "unknown".
    outcome: int | str = "unknown"
    seen: dict[Key, bytes] = field(default_factory=dict)

    @property
    def element(self) -> bytes:
        return b"<%d>" % self.id

    def writes_both_shards(self) -> bool:
        return len({key.shard for key in self.appends}) > 1

    def requests(self) -> list[Request]:
        appends = (["APPEND", key.name(), self.element] for key in self.appends)
        return [["MULTI"], ["MGET", *map(Key.name, self.keys)], *appends, ["EXEC"]]

    def complete(self, reply: Reply) -> None:
        if is_refused(reply):
            self.outcome = "refused"
        elif not is_unknown(reply):
            self.outcome = time.monotonic_ns()
            assert isinstance(reply, list), reply
            values, *lengths = reply
            self.seen = {key: value or b"" for key, value in zip(self.keys, values, strict=True)}
            assert lengths == [len(self.seen[key] + self.element) for key in self.appends], self

    def line(self, final: dict[Key, bytes]) -> str:
        """Without a reply, the final lists show what it has appended to.

        If one lacks its element, it counts as having appended to the end of that list. The checker
        then reports a lost write if any other part of the transaction has taken effect.
        """
        seen = self.seen or {key: final[key].partition(self.element)[0] for key in self.appends}
        steps = [f"{key.label()}:{_read(value)}" for key, value in seen.items()]
        steps += [f"{it.label()}:append:{_digest(seen[it] + self.element)}" for it in self.appends]
        return " ".join([f"{self.id} {self.purpose} {self.called} {self.outcome}", *steps])


def _digest(value: bytes) -> int:
    return binascii.crc_hqx(value, 0)


def _read(value: bytes) -> str:
    if not value:
        return "absent"
    elements = re.fullmatch(rb"(?:<(\d+)>)+", value)
    assert elements, f"no client has written {value!r}"
    return f"get:{int(elements[1])}:{_digest(value)}"


def check(transactions: list[Transaction], checker: Path, file: Path, status: int = 0) -> str:
    """Returns the verdict, which must have this exit status. `checker` is KV_CHECKER."""
    final = {}
    for transaction in reversed(transactions):
        if transaction.purpose == "final":
            final |= transaction.seen
    file.write_text("\n".join(it.line(final) for it in transactions))
    return run(checker.with_name("kv-list-checker"), file, status=status).strip()


class ListHistory:
    def __init__(self) -> None:
        self.transactions: list[Transaction] = []
        self._ids = itertools.count()
        self._answered: list[tuple[Address, Transaction]] = []
        self._clients: list[Future[None]] = []

    def current_keys(self) -> list[Key]:
        group = len(self._answered) // ANSWERS_PER_GROUP
        return [Key(*it) for it in itertools.product(SHARDS, (group, group + 1), SLOTS)]

    def send(
        self, client: Client, keys: list[Key], appends: list[Key], purpose: str = "ordinary"
    ) -> Transaction:
        transaction = Transaction(next(self._ids), keys, appends, time.monotonic_ns(), purpose)
        self.transactions.append(transaction)
        client.send(*transaction.requests())
        return transaction

    def receive(self, client: Client, transaction: Transaction) -> bool:
        """Returns whether it is known to have been executed."""
        *_, reply = [client.receive() for _ in transaction.requests()]
        transaction.complete(reply)
        return bool(transaction.seen)

    def writes_across_shards(self, servers: list[Address], since: int) -> list[Transaction]:
        """Those that were called after `since`, and that one of the servers has answered."""
        for client in self._clients:
            if client.done():
                client.result()
        recent = itertools.takewhile(lambda it: it[1].outcome > since, reversed(self._answered))
        return [
            it
            for server, it in recent
            if server in servers and it.called > since and it.writes_both_shards()
        ]

    @contextmanager
    def load(self, addresses: list[Address], seed: int) -> Iterator[None]:
        """Each client stays with one replica, so a frozen one blocks only its own clients."""
        stop = threading.Event()
        addresses = addresses * CLIENTS_PER_REPLICA
        with ThreadPoolExecutor(len(addresses)) as pool:
            self._clients = [
                pool.submit(self._run_client, address, random.Random(f"{seed}.{number}"), stop)
                for number, address in enumerate(addresses)
            ]
            try:
                yield
            finally:
                stop.set()
        for client in self._clients:
            client.result()

    def read_everything(self, address: Address, shard: int) -> bool:
        keys = sorted({key for it in self.transactions for key in it.keys if key.shard == shard})
        with closing(Client(address)) as client:
            return all(
                self.receive(client, self.send(client, keys[first : first + 100], [], "final"))
                for first in range(0, len(keys), 100)
            )

    def _run_client(self, address: Address, rng: random.Random, stop: threading.Event) -> None:
        while not stop.wait(rng.uniform(0.05, 0.4)):
            with suppress(ConnectionError), closing(Client(address)) as client:
                while not stop.wait(rng.choice([0, 0, 0, 0.02])):
                    keys = rng.sample(self.current_keys(), rng.randint(2, 4))
                    transaction = self.send(client, keys, keys[: rng.randint(0, 4)])
                    if not self.receive(client, transaction):
                        break
                    self._answered.append((address, transaction))
