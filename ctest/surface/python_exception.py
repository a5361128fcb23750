"""python_exception.py LIBRARY MANUAL: with the manual's recipe, a log whose `apply` raises has no result.

The host is a child process, which gets the shard's file as a further argument.
"""

import ctypes
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

Apply = ctypes.CFUNCTYPE(None, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_void_p)
Transfer = ctypes.CFUNCTYPE(ctypes.c_bool, ctypes.c_void_p, ctypes.c_uint32, ctypes.c_void_p)


class Host(ctypes.Structure):
    """mako_raft_host."""

    _fields_ = (
        ("size", ctypes.c_size_t),
        ("context", ctypes.c_void_p),
        ("destructor", ctypes.c_void_p),
        ("apply", Apply),
        ("save", Transfer),
        ("load", Transfer),
        ("leadership_changed", ctypes.c_void_p),
        ("executes_before_submit", ctypes.c_bool),
        ("on_step_down", ctypes.c_int32),
        ("pause", ctypes.c_void_p),
        ("resume", ctypes.c_void_p),
    )


def run_host(library: ctypes.CDLL, file: str) -> None:
    """Submits two logs, of which the second raises."""
    results = iter([None])
    apply, refuse = Apply(lambda *_: next(results)), Transfer(lambda *_: False)
    host = Host(size=ctypes.sizeof(Host), apply=apply, save=refuse, load=refuse)
    shard, receipt, timeout_ms = ctypes.c_void_p(), ctypes.c_void_p(), ctypes.c_int64(50_000)
    files, one = (ctypes.c_char_p * 1)(file.encode()), ctypes.c_size_t(1)
    status = library.mako_raft_shard_start(
        b"a", files, one, ctypes.byref(host), ctypes.byref(shard)
    )
    assert status == 0
    for _ in range(2):
        # It fails until the replica leads.
        while library.mako_raft_shard_submit(shard, 0, b"x", one, ctypes.byref(receipt)) != 0:
            library.mako_raft_shard_read_barrier(shard, timeout_ms)
        print(library.mako_raft_receipt_wait(receipt, timeout_ms, None, None, None), flush=True)


def main() -> None:
    library, manual, *file = sys.argv[1:]
    if file:
        recipe = re.findall(r"```python\n(.*?)```", Path(manual).read_text(), re.DOTALL)[0]
        exec(recipe, {})  # noqa: S102
        return run_host(ctypes.CDLL(library), file[0])
    with tempfile.TemporaryDirectory() as directory:
        shard, pid = Path(directory, "shard.yml"), os.getpid()
        shard.write_text(
            "site: {server: [[a:17932]]}\n"
            f"host: {{a: 127.{16 + (pid >> 8) % 200}.{pid & 255}.9}}\n"
            f"raft: {{control_socket: off, data_dir: {directory}/a, bootstrap: auto}}\n"
        )
        command = [sys.executable, *sys.argv, str(shard)]
        host = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (host.returncode, host.stdout) == (1, "0\n") and "StopIteration" in host.stderr, host


main()
