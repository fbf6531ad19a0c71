"""The broker for tests: ready when the block begins, gone when it ends."""

import os
import select
import signal
import socket
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import LATEST, offsets_on
from odradek.io.client.admin.topics import create_topics
from odradek.io.testing import Broker, BrokerFailed, Cluster, held_port
from tests.support.waiting import BOUND_S, wait_until

HERE = Path(__file__).parent
TOY = (sys.executable, str(HERE / "broker" / "toy_serve.py"))


def ask(broker, frame):
    with socket.create_connection((broker.host, broker.port), timeout=BOUND_S) as sock:
        sock.sendall(len(frame).to_bytes(4, "big") + frame)
        size = int.from_bytes(sock.recv(4), "big")
        return sock.recv(size)


def alive(pid):
    try:
        with open(f"/proc/{pid}/stat", encoding="ascii") as file:
            return file.read().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def test_a_broker_serves_inside_the_block_and_is_gone_after_it():
    with Broker(command=TOY) as broker:
        pid, home = broker.pid, Path(broker.data_dir).parent
        assert ask(broker, b"echo    x") == b"echo    x"

    assert not alive(pid)
    assert not home.exists()


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_a_restart_keeps_port_and_data(end):
    with Broker(command=TOY) as broker:
        before = broker.bootstrap_servers
        ask(broker, b"append  kept")
        getattr(broker, end)()
        assert broker.pid is None
        broker.restart()

        assert broker.bootstrap_servers == before
        assert ask(broker, b"read    ") == b"kept"


def test_brokers_at_the_same_time_do_not_meet():
    with Broker(command=TOY) as one, Broker(command=TOY) as other:
        ask(one, b"append  one")
        ask(other, b"append  two")

        assert (ask(one, b"read    "), ask(other, b"read    ")) == (b"one", b"two")


def test_a_paused_broker_answers_when_it_is_resumed():
    with Broker(command=TOY) as broker, socket.create_connection((broker.host, broker.port), timeout=BOUND_S) as sock:
        broker.pause()
        assert os.WIFSTOPPED(os.waitpid(broker.pid, os.WUNTRACED)[1])
        sock.sendall(b"\0\0\0\x09echo    x")
        assert not select.select([sock], [], [], 0.05)[0]
        broker.resume()
        assert sock.recv(100) == b"\0\0\0\x09echo    x"


def test_a_paused_broker_can_be_stopped():
    with Broker(command=TOY) as broker:
        broker.pause()


def test_a_home_is_kept_and_found_again(tmp_path):
    home = str(tmp_path / "home")
    with Broker(command=TOY, home=home) as broker:
        ask(broker, b"append  kept")
    with Broker(command=TOY, home=home) as broker:
        assert ask(broker, b"read    ") == b"kept"


def test_settings_reach_the_broker():
    with pytest.raises(BrokerFailed, match=r"ended at start: odradek: .*num\.partitions"):
        Broker(command=TOY, config={"num.partitions": "many"}).start()


def test_an_error_in_the_block_is_not_hidden():
    with pytest.raises(KeyError), Broker(command=TOY) as broker:
        pid = broker.pid
        raise KeyError

    assert not alive(pid)


# Several nodes --------------------------------------------------------------------------------------------------------


def test_the_nodes_of_a_cluster_have_one_cluster_id_and_ids_of_their_own():
    with Cluster(2, command=TOY, config={"num.partitions": "5"}) as cluster:
        lines = [node.ready_line for node in cluster.nodes]
        homes = [Path(node.home) for node in cluster.nodes]
        settings = (homes[1] / "server.properties").read_text().splitlines()

    assert [f"node {n}: broker and controller on 127.0.0.1:" in line for n, line in enumerate(lines, 1)] == [True, True]
    assert all(line.endswith(f"cluster id {cluster.cluster_id}") for line in lines)
    assert {"num.partitions=5", "default.replication.factor=2"} <= set(settings)
    assert not any(home.exists() for home in homes)


def test_a_port_stays_a_nodes_own_while_it_is_down():
    with Cluster(2, command=TOY) as cluster:
        node = cluster.nodes[0]
        node.kill()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((node.host, node.port))
        before = cluster.bootstrap_servers
        cluster.start()

        assert cluster.bootstrap_servers == before
        assert ask(node, b"echo    x") == b"echo    x"


def test_a_node_that_ends_by_itself_fails_the_block():
    with pytest.raises(BrokerFailed, match=r"1 of 2 nodes ended by themselves; node 2: .*stopped: of boredom"):  # noqa: SIM117
        with Cluster(2, command=TOY) as cluster:
            node = cluster.nodes[1]
            with socket.create_connection((node.host, node.port), timeout=BOUND_S) as sock:
                sock.sendall(b"\0\0\0\x12halt    of boredom")
                wait_until(lambda: node.exit_code is not None, "the end of the node")


def test_a_cluster_in_a_home_is_the_same_the_next_time(tmp_path):
    ids = []
    for _ in range(2):
        with Cluster(2, command=TOY, home=str(tmp_path)) as cluster:
            ids.append(cluster.cluster_id)

    assert ids[0] == ids[1]


PARENT = f"""
import os, sys
from odradek.io.testing import Broker
broker = Broker(command={TOY!r})
broker.start()
print(broker.pid, broker.data_dir, flush=True)
sys.stdin.read()
"""


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM, None])
def test_nothing_is_left_when_the_test_process_dies(number):
    parent = subprocess.Popen([sys.executable, "-c", PARENT], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    pid, data = parent.stdout.readline().split()
    if number is None:
        parent.stdin.close()
    else:
        parent.send_signal(number)
    parent.wait()
    parent.stdout.close()
    wait_until(lambda: not alive(pid), "the end of the broker")
    assert not Path(data).parent.exists()


PARENT_WITH_DATA = """
import sys
from odradek.io.testing import Broker
broker = Broker(config={"log.dirs": sys.argv[1]})
broker.start()
print(broker.pid, broker.home, flush=True)
sys.stdin.read()
"""


def test_a_data_directory_that_the_user_has_named_stays_when_the_test_process_is_killed(tmp_path):
    command = [sys.executable, "-c", PARENT_WITH_DATA, str(tmp_path / "data")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as parent:
        pid, home = parent.stdout.readline().split()
        segments = set(tmp_path.rglob("*.log"))
        parent.kill()

    wait_until(lambda: not alive(pid), "the end of the broker")
    assert segments
    assert segments <= set(tmp_path.rglob("*.log"))
    assert not Path(home).exists()


def test_the_plugin_imports_nothing_heavy():
    code = (
        "import sys, pytest; before = set(sys.modules); import pytest_odradek;print(sorted(set(sys.modules) - before))"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)

    assert done.stdout == "['pytest_odradek']\n"


def test_the_fixtures_are_there_and_pytest_has_nothing_to_warn_of(tmp_path):
    (tmp_path / "test_orders.py").write_text("def test_a_topic(kafka_broker, kafka_topic): assert kafka_topic")

    run = [sys.executable, "-m", "pytest", "-q"]
    done = subprocess.run(run, capture_output=True, text=True, cwd=tmp_path, check=False)

    assert done.returncode == 0, done.stdout
    assert "1 passed" in done.stdout
    assert "warning" not in done.stdout, done.stdout


def test_settings_in_config_win_over_the_defaults_of_a_test_broker(tmp_path):
    with held_port() as held:
        address = f"127.0.0.1:{held.getsockname()[1]}"
        config = {
            "durability": "interval",
            "logger.level": "info",
            "log.dirs": str(tmp_path),
            "listeners": f"PLAINTEXT://{address}",
        }
        with Broker(config=config) as broker:
            assert broker.bootstrap_servers == address
            assert f"data in {tmp_path}, durability interval" in broker.ready_line
            assert "joining the quorum" in broker.log()
    assert list(tmp_path.iterdir())


def test_data_that_is_kept_is_synced_unless_the_user_chooses_otherwise(tmp_path):
    configured_later = Broker()
    assert configured_later.durability == "replicated"
    configured_later.config["log.dirs"] = str(tmp_path)
    with configured_later:
        assert "durability sync" in configured_later.ready_line
    assert Broker(home=str(tmp_path)).durability == "sync"
    assert Broker(home=str(tmp_path), durability="replicated").durability == "replicated"
    with closing(Cluster(home=str(tmp_path))) as cluster:
        assert {node.durability for node in cluster.nodes} == {"sync"}


def test_a_listener_that_a_test_broker_does_not_open_is_named():
    broker = Broker(config={"listeners": "PLAINTEXT://127.0.0.1:0,OTHER://127.0.0.2:0"})
    with pytest.warns(UserWarning, match="not on OTHER://127.0.0.2:0"), broker:
        assert broker.port


def test_two_values_for_one_setting_are_refused():
    with pytest.raises(ValueError, match="durability=sync"):
        Broker(config={"durability": "sync"}, durability="replicated")


def test_the_nodes_of_a_cluster_divide_a_configured_directory(tmp_path):
    cluster = Cluster(2, config={"log.dirs": str(tmp_path)})
    cluster.close()
    assert [node.data_dir for node in cluster.nodes] == [str(tmp_path / "node-1"), str(tmp_path / "node-2")]


def test_a_cluster_that_has_started_on_existing_data_serves_every_end_offset_at_once(monkeypatch):
    monkeypatch.setattr(
        "odradek.io.testing.brokers.SPREAD_TIMEOUT_S", 60
    )  # After this time, `start` returns in any case.
    with Cluster() as cluster:
        with Client(cluster.bootstrap_servers) as client:
            create_topics(client, ["orders"], partitions=30, configs={}).checked()
        for node in cluster.nodes:
            node.kill()

        cluster.start()

        with Client(cluster.bootstrap_servers) as client:
            for node, partitions in client.by_leader(TopicPartition("orders", index) for index in range(30)).items():
                ends = offsets_on(client.node(node), dict.fromkeys(partitions, LATEST))
                assert ends == (dict.fromkeys(partitions, 0), {})


def test_a_start_that_takes_100_seconds_is_waited_for(monkeypatch):
    readings = iter([0.0])
    monkeypatch.setattr("odradek.io.testing.brokers.time", SimpleNamespace(monotonic=lambda: next(readings, 100.0)))

    with Broker(command=("sh", "-c", "sleep 0.2; echo odradek ready on 127.0.0.1:7; exec cat", "sh")) as broker:
        assert broker.port == 7
        broker.kill()
