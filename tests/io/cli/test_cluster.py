"""`odradek cluster`: several real nodes with one command."""

import json
import os
import re
import select
import signal
import socket
import subprocess
import sys

import pytest

from odradek.io.cli.operate.cluster import _status
from odradek.io.client import Client
from odradek.io.client.admin.cluster import Quorum, Replica
from tests.support.waiting import wait_until

NODES = 3


@pytest.fixture
def dev():
    """Run `odradek cluster dev` on free ports; `.line` is what it said when all were ready."""
    started = []

    def start(*options):
        command = [sys.executable, "-P", "-m", "odradek.io.main", "cluster", "dev", "--base-port", "0", *options]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        started.append(process)
        assert select.select([process.stdout], [], [], 60)[0]
        process.line = process.stdout.readline()
        return process

    yield start
    for process in started:
        process.kill()
        process.communicate()


def servers(process):
    return re.match(rf"{NODES} nodes ready on (\S+), ", process.line)[1]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_one_command_runs_a_cluster_until_it_is_told_to_stop(dev, number):
    process = dev("--nodes", str(NODES))
    with Client(servers(process)) as client:
        found = client.nodes()
    process.send_signal(number)
    _, stderr = process.communicate(timeout=60)

    assert sorted(found) == [*range(1, NODES + 1)]
    assert (process.returncode, stderr) == (0, "")
    for address in found.values():
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(address)


def test_a_cluster_that_a_script_started_in_the_background_obeys_sigint(tmp_path):
    out = tmp_path / "out"
    out.touch()
    command = f"{sys.executable} -P -m odradek.io.main cluster dev -n 1 --base-port 0 >{out} 2>&1 & echo $!; wait $!"
    shell = subprocess.Popen(["sh", "-c", command], stdout=subprocess.PIPE, text=True)
    pid = int(shell.stdout.readline())
    try:
        wait_until(lambda: "ready" in out.read_text(), "the start of the cluster", details=out.read_text)
    finally:
        os.kill(pid, signal.SIGINT)

    assert shell.wait(timeout=60) == 0, out.read_text()
    shell.stdout.close()


def test_a_voter_that_never_fetched_has_no_lag_in_time():
    leader = Replica(1, bytes(16), (), 100, 5_000, 5_000)
    never = Replica(2, bytes(16), (), -1, -1, -1)
    quorum = Quorum(1, 3, 100, (leader, never), ())

    status_fields = dict(_status(quorum))

    assert (status_fields["MaxFollowerLag"], status_fields["MaxFollowerLagTimeMs"]) == ("100", "-1")


def test_the_size_of_a_cluster_that_was_kept_cannot_change(odradek, tmp_path):
    for number in (1, 2):
        os.makedirs(tmp_path / f"node-{number}")
    done = odradek("cluster", "dev", "--nodes", 3, "--data-dir", tmp_path)

    assert done.code == 1
    assert done.err == f"odradek: {tmp_path} has the data of 2 nodes: use --nodes 2, or another directory\n"


def test_a_cluster_is_described_in_the_words_of_kafkas_tools(odradek, at_cluster):
    parts = odradek.ok("cluster", "describe").out.split("\n\n")

    quorum = dict(re.split(r":\s+", line, maxsplit=1) for line in parts[0].splitlines())
    assert quorum["ClusterId"] == at_cluster.cluster_id
    assert {voter["id"] for voter in json.loads(quorum["CurrentVoters"])} == {1, 2, 3}
    assert quorum["CurrentObservers"] == "[]"
    standing = [line.split()[-1] for line in parts[1].splitlines()]
    assert standing == ["Status", "Leader", "Follower", "Follower"]
    brokers = [line.split() for line in parts[2].splitlines()[1:]]
    assert brokers == [[str(n), node.bootstrap_servers, "-", "unfenced"] for n, node in enumerate(at_cluster.nodes, 1)]
    assert "metadata.version" in parts[3]


def test_a_described_cluster_is_one_json_object(odradek, at_cluster):
    (found,) = odradek.ok("cluster", "describe", "-o", "json").objects

    assert found["cluster_id"] == at_cluster.cluster_id
    assert found["controller"] == found["quorum"]["leader"]
    names = [voter["endpoints"][0].partition(":")[0] for voter in found["quorum"]["voters"]]
    assert names == ["CONTROLLER"] * 3


def quorum_port(node):
    return node.config["listeners"].rpartition("://")[2]


def test_a_controllers_own_port_tells_of_the_quorum(odradek, at_cluster):
    for node in at_cluster.nodes:
        (found,) = odradek.ok("cluster", "describe", "-o", "json", "--bootstrap-controller", quorum_port(node)).objects
        assert found["cluster_id"] == at_cluster.cluster_id
        assert found["controller"] == found["quorum"]["leader"]
        assert found["brokers"] is None
    assert "Broker" not in odradek.ok("cluster", "describe", "--bootstrap-controller", quorum_port(node)).out


def test_brokers_and_controllers_are_not_both_asked(odradek, at_cluster):
    done = odradek("cluster", "describe", "-b", "localhost:1", "--bootstrap-controller", "localhost:2")
    assert (done.code, "not allowed with" in done.err) == (2, True)


def test_a_cluster_uses_what_its_nodes_can_do_and_no_more(odradek, at_cluster):
    port = quorum_port(at_cluster.nodes[0])
    assert odradek.ok("cluster", "upgrade").out.startswith("Every feature has its highest level, except kraft.version")
    dry = odradek.ok("cluster", "upgrade", "metadata.version=25", "--dry-run", "--bootstrap-controller", port)
    assert dry.out == "metadata.version can be upgraded to 25.\n"
    refused = odradek("cluster", "upgrade", "metadata.version=99")
    assert (refused.code, "supports levels 25 to 25" in refused.err) == (1, True)
    assert odradek("cluster", "upgrade", "metadata.version=new").code == 2


def test_an_upgrade_names_no_exception_where_no_voters_are_to_be_converted(odradek, at_broker):
    assert odradek.ok("cluster", "upgrade").out == "Every feature has its highest level.\n"
