"""`odradek cluster serve` with real processes."""

import json
import os
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from odradek.io.broker.storage.datadir import DataDir, Unusable
from odradek.io.broker.supervisor.supervisor import STEADY_S, labelled, next_pause
from odradek.io.testing import Broker, held_port
from tests.support.waiting import wait_until

ODRADEK = (sys.executable, "-P", "-m", "odradek.io.main")
PATIENCE_S = 60
RECORDS = sorted(map(str, range(40)))


def odradek(*words, stdin="", code=0):
    called = [*ODRADEK, *map(str, words)]
    done = subprocess.run(called, input=stdin, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert done.returncode == code, done.stderr
    return done.stderr if code else done.stdout


@contextmanager
def machine(*words):
    called = [*ODRADEK, "cluster", "serve", *map(str, words)]
    with subprocess.Popen(called, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()


def ready(process):
    line = process.stdout.readline()
    assert line, process.stderr.read()
    return line.partition(" ready on ")[2].partition(", ")[0]


def replicas(servers, topic):
    admin = AdminClient({"bootstrap.servers": servers})
    found = wait_until(lambda: admin.list_topics(timeout=PATIENCE_S).topics.get(topic), "the topic in the metadata")
    return [partition.replicas for partition in found.partitions.values()]


def read(servers, topic):
    return sorted(odradek("consume", topic, "-b", servers, "-o", "start", "-e").split())


def is_free(path, node):
    try:
        DataDir(str(path), node).release()
    except Unusable:
        return False
    return True


@pytest.mark.expects_errors("a node ended and is started again")
def test_a_single_node_grows_to_two_that_share_partitions_and_are_started_again(tmp_path):
    with Broker(home=str(tmp_path)) as single:
        odradek("topic", "create", "old", "-b", single.bootstrap_servers)
        odradek("produce", "old", "-b", single.bootstrap_servers, stdin="kept\n")
        root = Path(single.data_dir)
    homes = {0: root, 1000: root / "nodes" / "1000"}
    options = ("--data-dir", root, "--listen", "127.0.0.1:0")

    with machine("-n", 2, *options) as process:
        servers = ready(process)
        odradek("topic", "create", "t", "-p", 4, "-b", servers)
        for server in servers.split(","):
            assert sorted(replicas(server, "t")) == [[0], [0], [1000], [1000]]
        odradek("produce", "t", "-K:", "-b", servers, stdin="".join(f"{record}:{record}\n" for record in RECORDS))
        assert "is in use" in odradek("cluster", "serve", *options, code=1)
        for node, home in homes.items():
            os.kill(int((home / ".lock").read_text()), signal.SIGKILL)
            assert any(f"a node is ready again node={node}" in line for line in process.stderr)
        assert read(servers, "t") == RECORDS
    assert process.returncode == 0

    assert "node 1000 has data" in odradek("cluster", "serve", "-n", 1, *options, code=1)
    with machine(*options) as process:
        servers = ready(process)
        assert (read(servers, "t"), read(servers, "old")) == (RECORDS, ["kept"])
        process.kill()
    wait_until(lambda: all(is_free(home, node) for node, home in homes.items()), "the release of all data directories")


def test_two_machines_never_have_two_replicas_of_a_partition_on_one(tmp_path):
    with ExitStack() as stack:
        port = stack.enter_context(held_port()).getsockname()[1]
        processes = []
        for node, roles, more in ((1, "broker,controller", f",CONTROLLER://127.0.0.1:{port}"), (2, "broker", "")):
            file = tmp_path / f"{node}.properties"
            file.write_text(
                f"node.id={node}\nprocess.roles={roles}\nlisteners=PLAINTEXT://127.0.0.1:0{more}\nbroker.rack=same\n"
                f"controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@127.0.0.1:{port}\n"
                f"log.dirs={tmp_path / str(node)}\n"
            )
            odradek("format", "--config", file, "--cluster-id", "two")
            processes.append(stack.enter_context(machine("-n", 2, "--config", file)))
        servers = ",".join(map(ready, processes))

        odradek("topic", "create", "t", "-p", 12, "--replication-factor", 2, "-b", servers)

        assert [sorted(node % 1000 for node in assigned) for assigned in replicas(servers, "t")] == [[1, 2]] * 12
        assert "2 machine(s)" in odradek("topic", "create", "u", "--replication-factor", 3, "-b", servers, code=1)


def test_a_node_that_cannot_start_ends_all_with_its_reason(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        file = tmp_path / "server.properties"
        listeners = f"PLAINTEXT://127.0.0.1:0,C://127.0.0.1:{taken.getsockname()[1]}"
        file.write_text(f"listeners={listeners}\ncontroller.listener.names=C\n")

        error_output = odradek("cluster", "serve", "-n", 2, "--config", file, "--data-dir", tmp_path / "data", code=1)

    assert "[node 0] odradek: cannot listen" in error_output
    assert error_output.endswith("node 0 did not start (exit code 1)\n")
    assert is_free(tmp_path / "data" / "nodes" / "1000", 1000)


def test_the_nodes_use_the_build_that_the_environment_names(tmp_path, monkeypatch):
    monkeypatch.delenv("ODRADEK_INTERPRETED", raising=False)
    monkeypatch.setenv("ODRADEK_COMPILED", str(tmp_path / "no-build"))

    with machine("-n", 1, "--data-dir", tmp_path / "data", "--listen", "127.0.0.1:0") as process:
        assert process.stdout.readline() == ""
        assert "no-build has no readable" in process.stderr.read()


def test_pauses_grow_to_a_bound_and_begin_anew_after_a_steady_run():
    assert [next_pause(last, 1) for last in (0, 1, 30)] == [0.25, 2, 30]
    assert next_pause(30, STEADY_S) == 0.25


def test_a_json_line_stays_json():
    assert json.loads(labelled(7, '{"node": 1}')) == {"from_node": 7, "node": 1}


def test_a_misspelled_setting_is_logged_once_for_all_nodes(tmp_path):
    with machine("--nodes", 2, "--port", 0, "--data-dir", tmp_path, "--override", "num.partitons=3") as process:
        ready(process)
        process.terminate()
        log = process.communicate(timeout=PATIENCE_S)[1]

    assert log.count("name=num.partitons") == 1
