"""A server that is started without care refuses to run in a way that would lose its data."""

import json
import signal

from fixture.processes import Process, run, wait_for


def test_a_start_without_a_data_directory_needs_the_choice_of_memory(new_shard):
    shard = new_shard(start=False)
    refusal = run(*shard.replicas[0].command, status=1)
    assert "raft.data_dir: not set" in refusal and "MAKO_RAFT_DURABILITY=memory" in refusal
    assert "raft.data_dir: not set" in run(shard.tool, "config", "check", shard.file)

    replicas = [
        Process("env", "MAKO_RAFT_DURABILITY=memory", *it.command, log=it.log)
        for it in shard.replicas
    ]
    wait_for("a write", lambda: any(it.call("INCR", "n") == 1 for it in shard.replicas))
    for replica in replicas:
        replica.stop(signal.SIGKILL)


def test_a_slip_in_the_configuration_ends_the_start(new_shard, directory):
    replica = new_shard(start=False).replicas[0]
    unit = f"MAKO_RAFT_DATA_DIR={replica.data}"
    slip = directory / "slip.yml"
    for text, cause in [
        ({"data_dir": "d"}, "slip.yml:1: data_dir: a setting outside the raft section"),
        ({"mode": {"data_dir": "d"}}, "mode.data_dir: misplaced under mode"),
        ({"Raft": {"data_dir": "d"}}, "Raft: a misspelt section; expected raft"),
        ({"TLS": {"ca": "ca.pem"}}, "expected tls indented below raft"),
        ({"raft": {"TLS": {"ca": "ca.pem"}}}, "raft.TLS: unknown key"),
    ]:
        slip.write_text(json.dumps(text))
        assert cause in run("env", unit, *replica.command, "-f", slip, status=1)

    slip.write_text(json.dumps({"raft": {"data_dir": str(replica.data)}}))
    for variable, cause in [
        ("MAKO_RAFT_DATADIR=d", "not a setting; expected MAKO_RAFT_DATA_DIR"),
        ("MAKO_RAFT_DATA_DIR=", "MAKO_RAFT_DATA_DIR: empty"),
    ]:
        assert cause in run("env", variable, *replica.command, "-f", slip, status=1)
    assert not replica.data.exists()
