"""Concurrent, pipelining clients, and the record of what they saw.

The checker's time grows quickly with the length of a history. The clients therefore share two keys
and then move on to the next pair, and each pair is judged by itself. Every written value is unique.
"""

from __future__ import annotations

import itertools
import random
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from fixture.client import Address, Client, Error, Reply, Request, is_refused, is_unknown
from fixture.processes import TIMEOUT

CLIENTS = 4
MAX_PIPELINE = 5
PIPELINES_PER_PAIR = 40
COMMANDS = ["GET", "GET", "GET", "MGET", "SET", "MSET", "GETSET", "APPEND", "APPEND"]
# Each of these compares with the last value that any client has seen.
COMMANDS += ["IFEQ", "IFEQ", "DELEX"]


@dataclass
class Command:
    name: str
    key: int
    value: str
    expected: str = ""

    def request(self, pair: int) -> Request:
        if self.name == "IFEQ":
            return ["SET", f"{pair}.{self.key}", self.value, "IFEQ", self.expected]
        if self.name == "DELEX":
            return ["DELEX", f"{pair}.{self.key}", "IFEQ", self.expected]
        request = [self.name]
        for key in self._keys():
            request += [f"{pair}.{key}", self.value] if self.value else [f"{pair}.{key}"]
        return request

    def reads(self, reply: Reply) -> list[str]:
        if self.expected:
            assert reply in ("OK", None, 1, 0), reply
            return [f"{'get' if reply else 'differs'}:{self.key}:{self.expected}"]
        if "GET" not in self.name:
            assert reply == "OK" or isinstance(reply, int), reply
            return []
        steps = []
        values = reply if isinstance(reply, list) else [reply]
        for key, value in zip(self._keys(), values, strict=True):
            assert value is None or isinstance(value, bytes), value
            steps.append(f"get:{key}:{(value or b'').decode()}")
        return steps

    def writes(self) -> list[str]:
        if self.expected:
            return [f"swap:{self.key}:{self.expected}:{self.value}"]
        access = "append" if self.name == "APPEND" else "set"
        return [f"{access}:{key}:{self.value}" for key in self._keys() if self.value]

    def _keys(self) -> list[int]:
        return [0, 1] if self.name in ("MGET", "MSET") else [self.key]


@dataclass
class Operation:
    """One command, or several in MULTI. Its steps are in the checker's format."""

    commands: list[Command]
    connection: int
    called: int
    steps: list[str]
    returned: int | None = None
    is_refused: bool = False

    def requests(self, pair: int) -> list[Request]:
        requests = [command.request(pair) for command in self.commands]
        return requests if len(requests) == 1 else [["MULTI"], *requests, ["EXEC"]]

    def complete(self, reply: Reply) -> None:
        self.returned = time.monotonic_ns()
        replies = [reply] if len(self.commands) == 1 else reply
        assert isinstance(replies, list), reply
        self.steps = []
        for command, element in zip(self.commands, replies, strict=True):
            self.steps += command.reads(element) + command.writes()


class History:
    def __init__(self) -> None:
        self.pairs: dict[int, list[Operation]] = defaultdict(list)
        self.last_success = 0
        self._numbers = itertools.count()
        self._pipelines = itertools.count()
        # By key. No key ever has the initial value.
        self.last_seen = ["<>", "<>"]

    def unique_number(self) -> int:
        return next(self._numbers)

    def next_pair(self) -> int:
        return next(self._pipelines) // PIPELINES_PER_PAIR

    def command(self, name: str, key: int = 0) -> Command:
        value = "" if name in ("GET", "MGET", "DELEX") else f"<{self.unique_number()}>"
        return Command(name, key, value, self.last_seen[key] if name in ("IFEQ", "DELEX") else "")

    @contextmanager
    def load(self, addresses: list[Address], seed: int) -> Iterator[None]:
        stop = threading.Event()
        with ThreadPoolExecutor(CLIENTS + len(addresses)) as pool:
            generators = [random.Random(f"{seed}.{number}") for number in range(CLIENTS)]
            clients = [pool.submit(self._run_client, addresses, it, stop) for it in generators]
            clients += [pool.submit(self._run_reader, it, stop) for it in addresses]
            try:
                yield
            finally:
                stop.set()
                for client in clients:
                    client.result()

    def violations(self, checker: Path, directory: Path) -> list[str]:
        """Returns the files of the pairs whose histories are not linearizable."""
        files = []
        for pair, operations in self.pairs.items():
            if lines := _lines(operations):
                files.append(directory / f"{pair}.history")
                files[-1].write_text("\n".join(lines))
        result = subprocess.run(
            [checker, *files], stdout=subprocess.PIPE, text=True, timeout=5 * TIMEOUT, check=False
        )
        assert files and result.returncode == (1 if result.stdout else 0), "the checker has failed"
        return result.stdout.splitlines()

    def _run_client(
        self, addresses: list[Address], rng: random.Random, stop: threading.Event
    ) -> None:
        def transaction() -> list[Command]:
            names = rng.choices(COMMANDS, k=rng.choice([1, 1, 1, 1, 2, 3]))
            return [self.command(name, rng.randrange(2)) for name in names]

        while not stop.wait(0.01):
            with (
                suppress(ConnectionError),
                closing(Session(self, rng.choice(addresses))) as session,
            ):
                while session.receive() and not stop.wait(rng.choice([0, 0, 0, 0.05])):
                    pair = self.next_pair()
                    # Separate packets let the server divide a pipeline in different ways.
                    for _ in range(rng.randint(1, MAX_PIPELINE)):
                        session.send(pair, transaction())

    def _run_reader(self, address: Address, stop: threading.Event) -> None:
        """Reads the pair that the others write, on one replica whatever its role."""
        commands = itertools.cycle([("GET", 0), ("MGET", 0), ("GET", 1)])
        while not stop.wait(0.05):
            with suppress(ConnectionError), closing(Session(self, address)) as session:
                session.read_on_followers()
                while session.receive() and not stop.wait(0.01):
                    session.send(self.next_pair(), [self.command(*next(commands))])


class Session:
    """A connection whose requests are recorded. An outcome is unknown until its reply arrives."""

    def __init__(self, history: History, address: Address) -> None:
        self._history = history
        self._client = Client(address)
        self._number = history.unique_number()
        self._outstanding: list[tuple[Operation, int]] = []

    def close(self) -> None:
        self._client.close()

    def read_on_followers(self) -> None:
        assert self._client.call("READONLY") == "OK"

    def send(self, pair: int, commands: list[Command]) -> None:
        writes = [step for command in commands for step in command.writes()]
        operation = Operation(commands, self._number, time.monotonic_ns(), writes)
        self._history.pairs[pair].append(operation)
        requests = operation.requests(pair)
        self._outstanding.append((operation, len(requests)))
        self._client.send(*requests)

    def receive(self) -> bool:
        """Waits for all replies, and returns whether everything was executed."""
        failure = None
        while self._outstanding:
            operation, count = self._outstanding.pop(0)
            *_, reply = [self._client.receive() for _ in range(count)]
            if isinstance(reply, Error):
                operation.is_refused = is_refused(reply)
                assert operation.is_refused or is_unknown(reply), reply
                failure = reply
            else:
                assert failure is None, f"{operation} was executed after {failure}"
                operation.complete(reply)
                self._history.last_success = operation.called
                for access, key, value, *_ in (step.split(":") for step in operation.steps):
                    if access in ("get", "set") and value:
                        self._history.last_seen[int(key)] = value
        return failure is None


def _lines(operations: list[Operation]) -> list[str]:
    """Leaves out refused operations, so that a read of their values is a violation.

    An unknown outcome stays open to the end. If neither it nor a later write of its connection was
    ever read, it counts as not executed, which shortens the search without changing its result. A
    deletion and a failed comparison show an effect without showing a value, so they keep them all.
    """
    steps = [step for it in operations for step in it.steps]
    read = "".join(step for step in steps if step.startswith("get"))
    compares = any(step.startswith(("swap", "differs")) for step in steps)
    lines, connections = [], set()
    for it in reversed(operations):
        was_read = any(command.value and command.value in read for command in it.commands)
        if not it.is_refused and (
            it.returned or was_read or compares or it.connection in connections
        ):
            connections.add(it.connection)
            lines.append(
                " ".join([f"{it.connection} {it.called} {it.returned or 'never'}", *it.steps])
            )
    return lines[::-1]
