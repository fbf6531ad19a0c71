"""`odradek harness`, driven through its protocol as the libraries drive it. `tests/libraries/` has the libraries."""

import os
import signal
import socket
import subprocess
import sys
import time
from contextlib import contextmanager, suppress
from pathlib import Path
from random import Random
from urllib.parse import parse_qsl, urlencode

import pytest

from odradek.core.records.read import Record
from odradek.io.base.errors import Usage
from odradek.io.cli.start.fault import parse_fault
from odradek.io.cli.start.harness_nodes import OpenNodes
from odradek.io.cli.start.harness_requests import FIELDS, Request
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.producer import Producer
from odradek.io.testing import held_port
from tests.docs.markdown import ROOT
from tests.support.processes import descendants, survivors
from tests.support.proxied import advertised_at
from tests.support.waiting import wait_until

HARNESS = (sys.executable, "-P", "-m", "odradek.io.main", "harness", "--protocol", "1")
END_S = 60


class Library:
    """The other end of a harness's pipes. Its brokers have their files in `temporary`."""

    def __init__(self, process: subprocess.Popen, temporary: Path) -> None:
        self.process = process
        self.temporary = temporary

    def send(self, verb, **fields):
        self.process.stdin.write(urlencode({"id": "1", "verb": verb, **fields}, doseq=True) + "\n")
        self.process.stdin.flush()

    def receive(self):
        return dict(parse_qsl(self.process.stdout.readline().strip(), keep_blank_values=True))

    def request(self, verb, **fields):
        self.send(verb, **fields)
        return self.receive()

    def ok(self, verb, **fields):
        response = self.request(verb, **fields)
        assert "error" not in response, response["error"]
        return response

    def homes(self):
        return list(self.temporary.glob("odradek-*"))


@contextmanager
def library_in(temporary, *wrapper):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    variables = os.environ | {"TMPDIR": str(temporary)}
    with subprocess.Popen([*wrapper, *HARNESS], env=variables, text=True, **pipes) as process:
        try:
            yield Library(process, temporary)
        finally:
            process.stdin.close()
            process.wait(END_S)


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    with library_in(tmp_path_factory.mktemp("harness")) as library:
        yield library


@pytest.fixture
def start(library):
    """A function that starts a cluster for this test."""
    handles = []

    def start_cluster(**fields):
        response = library.ok("start", **fields)
        handles.append(response["cluster"])
        return response["cluster"], response["bootstrap_servers"]

    yield start_cluster
    for handle in handles:
        library.ok("close", cluster=handle)
    assert library.homes() == []


def test_a_topic_is_cleaned_and_a_reset_forgets_what_the_report_had(library, start):
    cluster, servers = start(topic="orders")

    def write(topic):
        with Client(servers, client_id="shop") as client:
            producer = Producer(client, told=lambda delivery: None)
            producer.put(topic, 0, Record(0, int(time.time() * 1000), None, b"tea"))
            producer.flush()

    def offset(which):
        with Client(servers) as client:
            return offsets_at(client, {TopicPartition("orders", 0): which})[TopicPartition("orders", 0)]

    write("orders")
    write("ordres")
    library.ok("clean", cluster=cluster, topic="orders", after="8d")
    assert offset(EARLIEST) == 1
    assert "although orders exists" in library.ok("report", cluster=cluster)["text"]
    assert "soon" in library.request("clean", cluster=cluster, topic="orders", after="soon")["error"]

    library.ok("reset", cluster=cluster)

    assert offset(LATEST) == 0
    assert not library.ok("report", cluster=cluster).get("text")


def test_each_node_lists_the_topics_when_the_start_returns(start):
    _, servers = start(nodes=3, topic=["orders:4:2", "prices:::compact"], setting="num.partitions=2")

    for server in servers.split(","):
        with Client(server) as client:
            topics = client.cluster(["orders", "prices"]).topics
        assert [len(topics[name].partitions) for name in ("orders", "prices")] == [4, 2]
        assert [len(topics[name].partitions[0].replicas) for name in ("orders", "prices")] == [2, 3]


def test_a_cluster_returns_node_by_node_after_all_have_crashed(library, start):
    cluster, servers = start(nodes=2, topic="orders")
    for verb in ("kill-node", "restart-node"):
        for node in (1, 2):
            library.ok(verb, cluster=cluster, node=node)

    with Client(servers.split(",")[0]) as client:
        assert client.cluster(["orders"]).topics["orders"].partitions


def test_a_stopped_broker_keeps_its_port(library, start):
    cluster, server = start()
    library.ok("kill-node", cluster=cluster, node=1)

    # On macOS, a port is reserved with a socket of another type than on Linux.
    with held_port() as other, socket.socket(type=other.type) as stranger, pytest.raises(OSError, match="in use"):
        stranger.bind(("127.0.0.1", int(server.partition(":")[2])))


@pytest.mark.parametrize("field", [{"port": "{}"}, {"setting": "listeners=PLAINTEXT://localhost:{}"}])
def test_a_test_can_choose_the_port(start, field):
    with held_port() as held:
        port = held.getsockname()[1]

        assert start(**{name: value.format(port) for name, value in field.items()})[1] == f"127.0.0.1:{port}"


@pytest.mark.parametrize("nodes", [1, 2])
def test_listeners_may_have_the_names_of_springs_broker_and_advertise_their_own_ports(library, start, nodes):
    settings = [
        "listeners=EXTERNAL://localhost:0,QUORUM://localhost:0",
        "advertised.listeners=EXTERNAL://127.0.0.1:1",
        "listener.security.protocol.map=EXTERNAL:PLAINTEXT,QUORUM:PLAINTEXT",
        "controller.listener.names=QUORUM",
        "inter.broker.listener.name=EXTERNAL",
    ]

    cluster, servers = start(nodes=nodes, setting=settings, topic="orders")

    assert advertised_at(servers) == servers
    assert "instead of EXTERNAL://127.0.0.1:1" in library.ok("warnings", cluster=cluster)["text"]


def test_a_reserved_port_is_advertised_in_place_of_the_configured_address(start):
    _, server = start(setting="advertised.listeners=PLAINTEXT://127.0.0.1:1")

    assert advertised_at(server) == server


def test_the_warnings_name_a_listener_that_is_not_opened_only_for_that_broker(library, start):
    with_warning, _ = start(setting="listeners=PLAINTEXT://kafka.invalid:0")
    without_warning, _ = start()

    assert "and not on PLAINTEXT://kafka.invalid:0" in library.ok("warnings", cluster=with_warning)["text"]
    assert "kafka.invalid" not in library.ok("warnings", cluster=without_warning)["text"]


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"nodes": "10"}, "from 1 to 9"),
        ({"colour": "red"}, "no field 'colour'"),
        ({"setting": "num.partitions"}, "NAME=VALUE"),
        ({"setting": "num.partitions=many"}, "num.partitions"),
        ({"topic": "a b"}, "'a b' is not NAME:PARTITIONS"),
        ({"topic": "orders:1:2"}, "the topic orders was not created"),
        ({"nodes": "2", "port": "0"}, "one for each node"),
        ({"nodes": "2", "setting": "listeners=PLAINTEXT://127.0.0.1:1"}, "cannot share the port of the listener"),
        ({"directory": "/no/such/folder"}, "/no/such/folder"),
    ],
)
def test_a_wrong_start_is_explained_and_leaves_nothing(library, fields, words):
    assert words in library.request("start", **fields)["error"]
    assert library.homes() == []


def test_wrong_requests_for_a_cluster_are_explained(library, start):
    cluster, _ = start()

    assert "the ids are 1" in library.request("stop-node", cluster=cluster, node=0)["error"]
    assert "needs its duration" in library.request("add-fault", cluster=cluster, description="delay")["error"]
    assert "no fault 'x'" in library.request("count-hits", cluster=cluster, fault="x")["error"]
    assert "closed" in library.request("warnings", cluster="0")["error"]
    assert "no verb 'pause'" in library.request("pause")["error"]


def test_closing_reports_a_node_that_has_ended_by_itself(library):
    cluster = library.ok("start")["cluster"]
    (home,) = library.homes()
    (pid,) = [pid for pid, command in descendants(library.process.pid).items() if str(home) in command]
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: "does not run" in add_fault(library, cluster), "the harness to see the end of the node")

    assert "node 1 ended by itself" in library.request("close", cluster=cluster)["error"]
    assert library.homes() == []


def add_fault(library, cluster):
    return library.request("add-fault", cluster=cluster, description="full --node 1").get("error", "")


def test_ctrl_c_leaves_the_brokers_to_the_test_process(library, start):
    cluster, _ = start()
    library.process.send_signal(signal.SIGINT)

    assert add_fault(library, cluster) == ""


def test_behind_a_wrapper_the_end_of_the_input_ends_running_stopped_and_starting_nodes(tmp_path):
    with library_in(tmp_path, "sh", "-c", '"$@"; true', "sh") as library:
        library.ok("start", registry=1)
        library.ok("kill-node", cluster=library.ok("start")["cluster"], node=1)
        library.send("start", nodes=3)
        wait_until(lambda: len(library.homes()) == 5, "the cluster to begin its start", 0.01)
        processes = descendants(library.process.pid)

    assert survivors(processes) == {}
    assert library.homes() == []


def test_the_harness_ends_with_the_test_process_although_another_process_holds_its_input(tmp_path):
    with library_in(tmp_path, "sh", "-c", '"$@"; true', "sh") as library:
        library.ok("start")
        processes = descendants(library.process.pid)

        library.process.kill()

        assert survivors(processes) == {}
        assert library.homes() == []


def test_a_test_process_that_ends_before_the_harness_runs_leaves_nothing(tmp_path):
    with library_in(tmp_path) as library:
        library.send("start")

    assert library.process.returncode == 0
    assert library.homes() == []


def test_an_unknown_protocol_is_refused(odradek):
    result = odradek("harness", "--protocol", "2")

    assert result.code == 2
    assert "does not know the protocol 2" in result.err


def test_a_node_gets_the_changes_of_the_test_process_and_keeps_those_of_a_wrapper(monkeypatch):
    first = {"CHANGED": "old", "REMOVED": "old", "WRAPPED": "old"}
    for name, value in (first | {"WRAPPED": "by the wrapper"}).items():
        monkeypatch.setenv(name, value)
    nodes = OpenNodes()
    nodes.note_first_environment(first)

    variables = nodes.node_class("", {"CHANGED": "new", "ADDED": "new", "WRAPPED": "old"}).test_environment

    assert [variables.get(name) for name in ("ADDED", *first)] == ["new", "new", None, "by the wrapper"]


def test_any_bytes_survive_the_encoding_of_a_request():
    randomness = Random(1)
    for _ in range(300):
        values = [randomness.randbytes(randomness.randrange(12)) for _ in range(3)]
        request = Request(urlencode({"topic": values}, doseq=True).encode() + b"\r\n")

        assert [text.encode(errors="surrogateescape") for text in request.texts("topic")] == values


def test_any_description_of_a_fault_is_parsed_or_refused(capsys):
    words = ("full", "delay", "--ms", "3", "--node", "-h", "--", "'", "--topic", "'a b'", "--times=0", "-b", "")
    randomness = Random(1)
    kinds = set()
    for _ in range(300):
        with suppress(Usage):
            kinds.add(parse_fault(" ".join(randomness.choices(words, k=randomness.randrange(4))))[0].kind)

    assert "full" in kinds
    assert capsys.readouterr().out == ""


def test_the_readme_of_the_libraries_names_every_verb_and_field():
    text = (ROOT / "io/libraries/README.md").read_text("utf-8")

    assert [name for verb, fields in FIELDS.items() for name in (verb, *fields) if f"`{name}`" not in text] == []
