"""Random requests for the comparison with Redis and for the fuzzer.

As a program, it writes inputs for the fuzzer into the given directory.
"""

import random
import sys
from pathlib import Path

from fixture.client import Argument, Request, encode

MAX, MIN = 2**63 - 1, -(2**63)
# In seconds. Relative expiry times end before it, and absolute ones in the past or after it.
FAR_FUTURE = 10**14

NOT_INTEGERS: list[Argument] = ["", " 1", "1 ", "+1", "01", "-0", "1.0", b"1\0", MAX + 1, MIN - 1]
INTEGERS: list[Argument] = [0, 1, -1, 7, 2**31, -(2**32), MAX, MAX - 1, MIN, MIN + 1]
KEYS: list[Argument] = ["a", "b", "A", "ab", "a*", "[a]", "{a}b", "", b"a\0b", b"\r\n", b"\xff"]
KEYS += ["k" * 992]
# K is a key, V a value, N an integer and T a time.
SIGNATURES = {
    **dict.fromkeys(["GET", "GETDEL", "STRLEN", "TYPE", "INCR", "DECR", "PERSIST"], "K"),
    **dict.fromkeys(["TTL", "PTTL", "PEXPIRETIME", "DEL", "EXISTS", "MGET", "NOSUCH"], "K"),
    **dict.fromkeys(["SET", "SETNX", "GETSET", "APPEND", "MSET"], "KV"),
    **dict.fromkeys(["INCRBY", "DECRBY"], "KN"),
    **dict.fromkeys(["SETEX", "PSETEX"], "KTV"),
    **dict.fromkeys(["EXPIRE", "PEXPIRE", "EXPIREAT", "PEXPIREAT"], "KT"),
    **dict.fromkeys(["PING", "ECHO"], "V"),
}


class Requests:
    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)
        self._durations = 0

    def pipeline(self, length: int = 0) -> list[Request]:
        """Ends outside of a transaction."""
        requests: list[Request] = []
        for _ in range(length or self._random.choice([1, 2, 20, 120])):
            requests += self._transaction() if self._chance(0.1) else [self._request()]
        return requests

    def scan_options(self) -> list[Argument]:
        options: list[Argument] = ["COUNT", self._random.choice([1, 3, 10, 1000])]
        if self._chance(0.7):
            parts = [*"ab**??[]\\", "[a-b]", "[b-A]", "[^a]", "\\*", "\0"]
            pattern = "".join(self._random.choices(parts, k=self._random.randint(0, 3)))
            options += ["MATCH", pattern]
        if self._chance(0.2):
            options += ["TYPE", self._random.choice(["string", "STRING", "list"])]
        return options

    def fuzz_input(self) -> bytes:
        others: list[Request] = [["INFO"], ["COMMAND"], ["AUTH", "secret"], ["GET", "k" * 993]]
        others += [["CLUSTER", "KEYSLOT", "{a}b"], ["SCAN", 0, *self.scan_options()]]
        others += [["HELLO", 3, "AUTH", "default", "secret", "SETNAME", "a"], ["CLUSTER", "INFO"]]
        others += [["SET", "a", 1, "IFNE", 2], ["DELEX", "a", "IFEQ", 1], ["DELIFEQ", "a", 1]]
        data = bytearray(encode(*self.pipeline(8), self._random.choice(others)))
        data += b"SET inline 1 PX 1\r\nPING\nGET inline\n"
        for _ in range(self._random.choice([0, 1, 1, 5])):
            start = self._random.randrange(len(data))
            junk = [b"", b"*", b"$", b"-", b"\r\n", b"9" * 18, self._random.randbytes(2)]
            data[start : start + self._random.randint(0, 3)] = self._random.choice(junk)
        return bytes(data)

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability

    def _transaction(self) -> list[Request]:
        misplaced: list[Request] = [["MULTI"], ["MULTI", 1], ["EXEC"], ["EXEC", 1], ["DISCARD", 1]]
        body = [
            self._random.choice(misplaced) if self._chance(0.05) else self._request()
            for _ in range(self._random.randint(0, 6))
        ]
        return [["MULTI"], *body, ["DISCARD" if self._chance(0.15) else "EXEC"]]

    def _request(self) -> Request:
        if self._chance(0.01):
            wrong: list[Request] = [[], ["x"], [2**64], [0, "COUNT", 0], [0, "MATCH"], [0, "X", 1]]
            return ["SCAN", *self._random.choice(wrong)]
        name = "SET" if self._chance(0.2) else self._random.choice(list(SIGNATURES))
        repeats = self._random.randint(1, 3) if name in ("DEL", "EXISTS", "MGET", "MSET") else 1
        arguments = [self._argument(kind, name) for kind in SIGNATURES[name] * repeats]
        for _ in range(self._random.choice([0, 0, 1, 1, 2, 3])):
            arguments += self._option(name)
        if self._chance(0.03):
            arguments.pop()
        elif self._chance(0.03):
            arguments.append("extra")
        return [self._random.choice([name, name.lower(), name.title()]), *arguments]

    def _option(self, name: str) -> list[Argument]:
        if SIGNATURES[name] == "KT":
            return [self._random.choice(["NX", "xx", "GT", "lt"])]
        if name != "SET":
            return []
        if self._chance(0.6):
            return [self._random.choice(["nx", "XX", "Get", "KEEPTTL"])]
        unit = self._random.choice(["EX", "PX", "EXAT", "PXAT"])
        return [unit, self._time(unit)]

    def _argument(self, kind: str, name: str) -> Argument:
        if kind == "K":
            return self._random.choice(KEYS)
        if kind == "T":
            return self._time(name)
        if kind == "V" and self._chance(0.3):
            return self._random.choice([b"B", self._random.randbytes(self._random.randrange(200))])
        return self._random.choice(NOT_INTEGERS if self._chance(0.2) else INTEGERS)

    def _time(self, name: str) -> Argument:
        """No deadline falls within the test, and no two are close unless both are absolute."""
        if self._chance(0.25):
            return self._random.choice([0, -1, MAX, MIN, self._random.choice(NOT_INTEGERS)])
        unit = 1000 if name.startswith("P") else 1
        if name.endswith("AT"):
            return 1 if self._chance(0.25) else FAR_FUTURE * unit + self._random.randint(1, 3)
        # The multiples of one prime modulo another are distinct, and in no simple order.
        self._durations += 1
        return self._durations * 611_953 % 1_000_003 * 86_400 * unit


def write_fuzz_inputs(directory: Path, seed: int, count: int) -> None:
    requests = Requests(seed)
    for number in range(count):
        (directory / f"seed-{number}").write_bytes(requests.fuzz_input())


if __name__ == "__main__":
    write_fuzz_inputs(Path(sys.argv[1]), seed=1, count=300)
