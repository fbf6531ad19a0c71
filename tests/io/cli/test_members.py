"""`odradek cluster` adds and removes voters and unregisters brokers, on two real nodes."""

import json
import socket

import pytest

from odradek.io.testing import Broker
from tests.support.waiting import wait_until


def held_port(sockets):
    """A port that is reserved for a node."""
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.bind(("127.0.0.1", 0))
    sockets.append(sock)
    return sock.getsockname()[1]


@pytest.fixture
def pair(odradek, tmp_path):
    """Two nodes and their files; the first is the whole quorum."""
    sockets, nodes, files = [], [], []
    ports = [held_port(sockets) for _ in range(4)]
    for number, first in ((1, "--standalone"), (2, "--no-initial-controllers")):
        home = tmp_path / f"node-{number}"
        home.mkdir()
        config = {
            "node.id": str(number),
            "log.dirs": str(home / "data"),
            "listeners": f"PLAINTEXT://127.0.0.1:{ports[number - 1]},CONTROLLER://127.0.0.1:{ports[number + 1]}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.bootstrap.servers": f"127.0.0.1:{ports[2]},127.0.0.1:{ports[3]}",
        }
        files.append(home / "server.properties")
        files[-1].write_text("".join(f"{name}={value}\n" for name, value in config.items()))
        odradek.ok("format", "--config", files[-1], "--cluster-id", "ours", first)
        nodes.append(Broker(config=config, home=str(home)))
        nodes[-1].port = ports[number - 1]
        nodes[-1].start()
    yield nodes, files
    for node in nodes:
        node.close()
    for sock in sockets:
        sock.close()


def voters(odradek):
    (found,) = odradek.ok("cluster", "describe", "-o", "json").objects
    return [voter["node"] for voter in found["quorum"]["voters"]], found["features"]["kraft.version"]["level"]


def brokers(odradek):
    (found,) = odradek.ok("cluster", "describe", "-o", "json").objects
    return {broker["broker"]: broker for broker in found["brokers"]}


def test_a_quorum_grows_and_shrinks_and_a_dead_broker_is_forgotten(odradek, pair, monkeypatch):
    nodes, files = pair
    monkeypatch.setenv("ODRADEK_BROKERS", nodes[0].bootstrap_servers)
    assert voters(odradek) == ([1], 1)

    dry = odradek.ok("cluster", "add-controller", "--config", files[1], "--dry-run").out
    assert dry.startswith("DRY RUN of adding controller 2 with directory id ")
    assert voters(odradek) == ([1], 1)
    assert odradek.ok("cluster", "add-controller", "--config", files[1]).out == dry.replace(
        "DRY RUN of adding", "Added"
    )
    assert voters(odradek) == ([1, 2], 1)

    at_controller = nodes[0].config["listeners"].rpartition("://")[2]
    assert odradek.ok("cluster", "remove-controller", "2", "--bootstrap-controller", at_controller).out.startswith(
        "Removed KRaft controller 2 with directory id "
    )
    assert voters(odradek) == ([1], 1)
    again = odradek("cluster", "remove-controller", "2")
    assert (again.code, "node 2 is not a voter" in again.err) == (1, True)

    nodes[1].kill()
    wait_until(lambda: brokers(odradek)[2]["fenced"], "the fencing of broker 2")
    assert (
        odradek.ok("cluster", "unregister", "2", "--bootstrap-controller", at_controller).out
        == "Broker 2 is no longer registered.\n"
    )
    assert list(brokers(odradek)) == [1]


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({}, "is not formatted"),
        (
            {
                "process.roles": "broker",
                "controller.listener.names": "C",
                "controller.quorum.bootstrap.servers": "a:1",
            },
            "is not the file of a controller",
        ),
    ],
)
def test_only_a_formatted_controller_can_be_added(odradek, tmp_path, settings, message):
    path = tmp_path / "server.properties"
    path.write_text("".join(f"{name}={value}\n" for name, value in {"log.dirs": tmp_path / "d", **settings}.items()))
    done = odradek("cluster", "add-controller", "--config", path)

    assert done.code == 1
    assert message in done.err
    assert not (tmp_path / "d").exists()


def test_a_directory_id_that_is_none_is_refused(odradek):
    done = odradek("cluster", "remove-controller", "2", "--controller-directory-id", json.dumps("x"))

    assert (done.code, "is not a directory id" in done.err) == (2, True)
