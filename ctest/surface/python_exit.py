"""python_exit.py LIBRARY MODE: a ctypes host exits without a shutdown while its callbacks run.

MODE is `busy` (callbacks keep coming) or `endless` (one callback never returns).
"""

import ctypes
import os
import sys
import tempfile
import threading
import time

library = ctypes.CDLL(sys.argv[1])
called = threading.Event()


@ctypes.CFUNCTYPE(
    ctypes.c_uint32,
    ctypes.c_void_p,
    ctypes.c_void_p,
    ctypes.c_size_t,
    ctypes.c_uint32,
    ctypes.c_uint64,
)
def on_log(_context, _log, _length, _partition, _slot):
    submit()
    called.set()
    time.sleep(0.001)
    while sys.argv[2] == "endless":
        time.sleep(0.001)
    return 0


@ctypes.CFUNCTYPE(None, ctypes.c_void_p, ctypes.c_int32)
def on_election(_context, _code):
    submit()


class SlowTeardown:
    """Keeps the interpreter in its finalization long enough for a callback to run into it."""

    def __del__(self, sleep=time.sleep):
        sleep(0.05)


def submit():
    library.mako_raft_submit(b"log", ctypes.c_size_t(3), 0, None, None)


def check(status):
    library.mako_raft_last_error.restype = ctypes.c_char_p
    if status != 0:
        sys.exit(library.mako_raft_last_error().decode())


with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
    pid = os.getpid()
    file.write(
        "site: {server: [[s1:17931]]}\nprocess: {s1: localhost}\nraft: {control_socket: off}\n"
        f"host: {{localhost: 127.{16 + (pid >> 8) % 200}.{pid & 255}.9}}\n"
    )
    file.flush()
    check(
        library.mako_raft_setup(3, (ctypes.c_char_p * 3)(b"host", b"-f", file.name.encode()), None)
    )
check(library.mako_raft_register_for_leader(on_log, None, None, 0))
check(library.mako_raft_register_for_follower(on_log, None, None, 0))
check(library.mako_raft_register_leader_election_callback(on_election, None, None))
check(library.mako_raft_setup2(0, 0))
if not called.wait(30):
    sys.exit("no log was delivered")
# Not a global of this module, which a running callback keeps alive.
sys.slow_teardown = SlowTeardown()
