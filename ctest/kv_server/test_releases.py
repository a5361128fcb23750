"""The server opens the data directories that its releases have written. Never regenerate those."""

import json
import shutil
import signal
from contextlib import closing
from pathlib import Path

from fixture.client import Error
from fixture.processes import run, wait_for
from fixture.shard import STATUS_PORT, Replica

# The value and the deadline of each key, with the commands that have changed it after the snapshot.
FORMAT_1 = {
    **{b"square:%d" % i: (b"%d" % (i * i), -1) for i in range(100)},
    b"\0\xff": (b"\xff\0\r\n", -1),
    b"empty": (b"", -1),
    b"deadline": (b"saved", 7_000_000_000_000),
    b"counter": (b"107", -1),  # INCR, INCRBY, DECR and DECRBY in a MULTI
    b"text": (b"saved and logged", -1),  # APPEND, and a SETNX without effect
    b"new": (b"1", -1),  # SETNX
    b"replaced": (b"new", -1),  # GETSET
    b"kept": (b"new", 7_000_000_000_001),  # SET with XX and KEEPTTL
    # These depend on the times in the logs.
    b"relative": (b"1", 5_799_073_223_944),  # SETEX
    b"persisted": (b"1", -1),  # PSETEX for two seconds, and PERSIST
    b"extended": (b"1", 7_000_000_001_000),  # EXPIRE in two seconds, and EXPIREAT
}
FORMAT_2 = {
    b"swapped": (b"new", -1),  # SET with IFEQ
    b"kept": (b"saved", -1),  # SET with IFEQ, without effect
    b"other": (b"new", -1),  # SET with IFNE
    b"stays": (b"saved", -1),  # DELEX with IFNE, without effect
    b"deadline": (b"new", 7_000_000_000_002),  # SET with IFEQ and PXAT
    b"counter": (b"107", -1),  # SET, in a log of format 1
    b"scanned": (b"1", -1),  # SET in a MULTI with a SCAN
}


def test_the_data_of_32ddbe0b_is_opened_and_takes_more(directory, program):
    """Release 0.6.0 wrote format 1 as the only voter, compacted its Raft log, and was killed.

    Its later logs also remove keys by DEL, GETDEL and a sweep.
    """
    open_and_continue(directory, program, "32ddbe0b", FORMAT_1, "3456cae91194f44c", loads=1)


def test_the_data_of_ccefb104_is_opened_and_takes_more(directory, program):
    """Release 0.7.0 saved a snapshot as the only voter, wrote logs of format 2, and was killed.

    Those logs also remove keys by DELEX with IFEQ and by DELIFEQ. The Raft log is so short that
    a start replays all of it.
    """
    open_and_continue(directory, program, "ccefb104", FORMAT_2, "2ad686fa7aa43179", loads=0)


def open_and_continue(directory, program, release, contents, digest, loads):
    shutil.unpack_archive(Path(__file__).with_name(f"data_{release}.tar.xz"), directory)
    file = directory / "shard.yml"
    replica = Replica("a", directory, [program("KV_SERVER"), "-f", file])
    configuration = {
        "mode": {"ab": "raft"},
        "site": {"server": [["a:16380"]]},
        "process": {"a": "a"},
        # The directory records this address, so only the listening address can be chosen.
        "host": {"a": "127.254.0.6"},
        "raft": {
            "shard_name": "recorded",
            "listen": replica.host,
            "control_port": STATUS_PORT,
            "control_socket": str(directory / "a.socket"),
        },
    }
    file.write_text(json.dumps(configuration))

    def start_and_read():
        replica.start()
        wait_for("a leader", lambda: "role:master" in str(replica.call("INFO")))
        with closing(replica.connect()) as client:
            return {
                key: tuple(client.pipeline(("GET", key), ("PEXPIRETIME", key)))
                for key in client.scan()
            }

    assert start_and_read() == contents
    assert replica.snapshots_loaded() == loads
    table = run(program("KV_MAKO_RAFT"), "check", "-f", file)
    # Replicas of different releases compare their digests if the version is the same.
    assert table.splitlines()[1].split()[-2:] == ["0", digest]
    assert replica.call("INCR", "counter") == 108
    replica.stop()

    assert start_and_read() == {**contents, b"counter": (b"108", -1)}
    assert replica.stop(signal.SIGTERM) == 0


def test_compare_and_set_waits_until_every_member_can_read_it(new_shard):
    """After a restart of the shard, the format of a member that is away is not known."""
    shard = new_shard()
    shard.leader()
    for replica in shard.replicas:
        replica.stop()
    for replica in shard.replicas[:2]:
        replica.start()
    client = shard.leader().connect()
    requests = ["SET", "k", 1], ["SET", "k", 2, "IFEQ", 1], ["DELEX", "k"], ["INCR", "k"]
    replies = client.pipeline(*requests)
    assert replies == ["OK", Error("ERR"), Error("ERR"), 2] and "format 2" in replies[1].text
    client.pipeline(*(["SET", key, ""] for key in range(50)))
    assert len(client.scan()) == 51 and int(client.call("SCAN", 0)[0]) > 2**53
