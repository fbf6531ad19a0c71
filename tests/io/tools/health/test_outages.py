"""Outages of real processes, and what the command, the console, its metrics and the log must say for each."""

import html
import json
import os
import re
import shlex
import shutil
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest
from confluent_kafka import Producer

from odradek.core.log.store import log_name
from odradek.core.types import TopicPartition
from odradek.io.client import Client
from odradek.io.testing import SERVE, Broker, Cluster, held_port
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.site import Site, bound
from tests.support.pki import Authority
from tests.support.releases import previous
from tests.support.scraping import get, http_port, scrape
from tests.support.small_disk import fill, on_a_small_disk
from tests.support.waiting import wait_until

SMALL = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
OF_THIS_MACHINE = "disk-nearly-full"
"""The disk of the machine that runs the tests may be."""


class Expectation(NamedTuple):
    """All kinds of `findings`, and words from the text of one; `logged` are words from a node's log."""

    status: str
    findings: str = ""
    words: str = ""
    logged: str = ""


DOWN = "node-down quorum-at-risk partitions-under-replicated"
OUTAGES = {
    "none": Expectation("healthy"),
    "a node is killed": Expectation("warning", DOWN, "broker 3 is down: cannot connect"),
    "a node hangs": Expectation("warning", DOWN, "broker 3 is down: no response"),
    "two nodes are killed": Expectation(
        "critical",
        "no-quorum partitions-offline partitions-below-min-isr node-down",
        "voters 2 and 3 cannot be reached",
        "no controller leads",
    ),
    "all nodes are killed": Expectation("unknown"),
    "the only replica is lost": Expectation(
        "critical", f"partitions-offline {DOWN}", "without a leader that serves: lone-0"
    ),
    "an internal topic is thin": Expectation(
        "warning", "internal-topic-replicas", "__consumer_offsets has 1", "too few replicas"
    ),
    "a log is damaged": Expectation("critical", "partitions-offline quarantine", "1 damaged log: t-0", "is damaged"),
    "a disk is full": Expectation("critical", "disk-full", "is full: it takes no records", "the disk is full"),
    "the journal and a log are gone": Expectation("warning", "data-loss hanging-transaction", "t-0 from offset 1 on"),
    "a transaction hangs": Expectation("warning", "hanging-transaction", "t-0 at offset 0"),
    "a certificate expires": Expectation("warning", "certificate-expiring", "for OUT expires", "must be renewed"),
    "an upgrade is not finished": Expectation("warning", "upgrade-unfinished", "odradek.version is at level 1"),
}


def advice_of(odradek):
    """The commands that each finding recommends, as arguments.  Health gets the brokers with `-b`."""
    ran = odradek("cluster", "health", "-o", "json", "-b", os.environ["ODRADEK_BROKERS"])
    findings = json.loads(ran.lines[-1])["findings"]
    return {finding["finding"]: [shlex.split(command)[1:] for command in finding["commands"]] for finding in findings}


def follow_advice(odradek, finding, cures=True):
    """Run the commands of a finding as printed, where no variable names the brokers.  Returns their output."""
    commands = advice_of(odradek)[finding]
    assert commands
    assert all("-b" in command for command in commands)
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("ODRADEK_BROKERS")
        printed = "".join(odradek.ok(*command).out for command in commands)
    if cures:
        wait_until(lambda: finding not in advice_of(odradek), f"the end of {finding}")
    return printed


@pytest.fixture
def witness(odradek, monkeypatch):
    """`witness(nodes)` starts a console, and returns `expect(outage)`."""

    def start(nodes):
        brokers = ",".join(node.bootstrap_servers for node in nodes)
        monkeypatch.setenv("ODRADEK_BROKERS", brokers)
        sock = bound("127.0.0.1:0")
        port = sock.getsockname()[1]
        stack.enter_context(console(lambda: Client(brokers, patience_s=0.2), Site(sock), Options(interval_s=1)))
        return lambda outage: expect(OUTAGES[outage], port, nodes)

    def expect(expected, port, nodes):
        def by_command():
            ran = odradek("cluster", "health", "-o", "json", "--timeout", 2, "--ignore", OF_THIS_MACHINE)
            print(ran.out, file=sys.stderr)
            found = json.loads(ran.lines[-1])
            assert ran.code == {"healthy": 0, "unknown": 1, "warning": 3, "critical": 4}[found["status"]]
            kinds = {finding["finding"] for finding in found["findings"]}
            return (found["status"], kinds) == (
                expected.status,
                set(expected.findings.split()),
            ) and expected.words in ran.out

        def by_metrics():
            kinds = set(re.findall(r'finding="(.*?)".* [1-9]', get(port, "/health/metrics")[1]))
            return kinds - {OF_THIS_MACHINE} == set(expected.findings.split())

        def by_console():
            page = html.unescape(get(port, "/cluster")[1]).lower()
            words = {"healthy": ("healthy.", "nearly full"), "unknown": ("health unknown.",)}.get(expected.status)
            if expected.status == "unknown" and '">up<' in page:
                return False
            if words:
                return any(word in page for word in words)
            down = set(re.findall(r"broker (\d+) (?:is down|does not answer)", page))
            assert down.isdisjoint(re.findall(r'broker (\d+) <span class="badge good">', page)), "a card contradicts"
            if "no-quorum" in page:
                assert ">controller<" not in page
            if "partitions-offline" in page and 'class="badge bad">without a leader' not in page:
                return False
            return "needs attention." in page and "healthy." not in page and expected.words.lower() in page

        for check in (by_command, by_metrics, by_console):
            wait_until(check, f"{expected} {check.__name__}")
        wait_until(lambda: any(expected.logged in node.log() for node in nodes), f"{expected.logged!r} in a log")

    with ExitStack() as stack:
        yield start


def test_the_outages_of_a_cluster(odradek, witness):
    with Cluster(
        config={**SMALL, "broker.session.timeout.ms": "3000", "broker.heartbeat.interval.ms": "300"}
    ) as cluster:
        one, two, three = cluster.nodes
        expect = witness(cluster.nodes)
        odradek.ok("topic", "create", "t", "-p", 3)
        odradek.ok("consume", "t", "-g", "g", "-e")
        expect("none")

        odradek.ok("partition", "reassign", "__consumer_offsets:0=1", "--wait")
        expect("an internal topic is thin")
        follow_advice(odradek, "internal-topic-replicas")

        three.pause()
        expect("a node hangs")
        three.kill()
        expect("a node is killed")
        assert "__consumer_offsets" in follow_advice(odradek, "partitions-under-replicated", cures=False)
        three.start()
        odradek.ok("cluster", "health", "--wait", 60, "--ignore", OF_THIS_MACHINE)

        odradek.ok("topic", "create", "lone", "-r", 1)
        odradek.ok("partition", "reassign", "lone:0=3", "--wait")
        odradek.ok("partition", "reassign", "t:0=1,2", "--wait")
        odradek.ok("partition", "elect", "t:0")
        three.kill()
        expect("the only replica is lost")
        assert "lone" in follow_advice(odradek, "partitions-offline", cures=False)
        two.kill()
        expect("two nodes are killed")
        one.kill()
        expect("all nodes are killed")

        one.launch()
        at_controller = ("--bootstrap-controller", one.config["listeners"])
        wait_until(
            lambda: "voters 2 and 3 cannot" in odradek("cluster", "health", *at_controller).out,
            "the controller's response",
        )


@pytest.mark.expects_errors("a partition is damaged")
def test_the_outages_of_one_node(odradek, witness, tmp_path):
    with Broker(config=SMALL, command=previous()) as broker:
        expect = witness([broker])
        broker.command = SERVE
        broker.restart()
        expect("an upgrade is not finished")
        follow_advice(odradek, "upgrade-unfinished")
        expect("none")

        odradek.ok("topic", "create", "t")
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "x", "log_level": 0})
        producer.init_transactions(30)
        producer.begin_transaction()
        producer.produce("t", b"a record to damage")
        assert producer.flush(30) == 0
        expect("none")
        with Client(broker.bootstrap_servers) as client:
            lost, log = (log_name(TopicPartition(client.id_of(name), 0)) for name in ("__transaction_state", "t"))
        broker.stop()
        for name in (lost, "journal"):
            shutil.rmtree(Path(broker.data_dir, name))
        broker.start()
        expect("the journal and a log are gone")  # Without its journal, the node cannot know that t is complete.
        follow_advice(odradek, "data-loss")
        expect("a transaction hangs")
        follow_advice(odradek, "hanging-transaction")

        (segment,) = Path(broker.data_dir, log).glob("*.log")
        with segment.open("r+b") as file:
            os.pwrite(file.fileno(), b"A", segment.read_bytes().index(b"a record"))
        wait_until(
            lambda: odradek("consume", "t", "-e", "--timeout", 0.2).code and "is damaged" in broker.log(), "the damage"
        )
        expect("a log is damaged")
        (repair,) = advice_of(odradek)["quarantine"]
        broker.stop()
        assert "lost topic=t" in odradek.ok(*repair).out
        odradek.ok(*repair, "--execute")
        broker.start()
        expect("none")


def test_a_full_disk(odradek, witness):
    with on_a_small_disk(Broker()) as broker:
        expect = witness([broker])
        fill(broker, "t")
        expect("a disk is full")
        assert follow_advice(odradek, "disk-full", cures=False).splitlines()[1].startswith("t ")
        wait_until(lambda: odradek.ok("broker", "list", "-o", "json").objects[0]["free_bytes"] < 4 << 20, "the reserve")


@pytest.mark.expects_errors("an object of the bucket is missing or damaged")
@pytest.mark.parametrize(("lost", "topic"), [(0, "t"), (1, "saved.t")])
def test_the_command_for_a_lost_object_gives_up_no_intact_record(odradek, monkeypatch, tmp_path, lost, topic):
    config = SMALL | {"remote.storage.url": tmp_path.as_uri(), "remote.storage.description.interval.ms": "200"}
    config |= {"remote.log.manager.task.interval.ms": "100", "log.retention.check.interval.ms": "100"}
    settings = ("remote.storage.enable=true", "segment.bytes=1048576", "local.retention.bytes=1", "retention.ms=-1")
    with Broker(config=config) as broker:
        monkeypatch.setenv("ODRADEK_BROKERS", broker.bootstrap_servers)
        odradek.ok("topic", "create", "t", *(word for setting in settings for word in ("-c", setting)))
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
        for _ in range(4):  # Each record fills a segment.
            producer.produce("t", b"x" * 600_000)
            assert producer.flush(30) == 0
        wait_until(lambda: odradek.ok("topic", "size", "t", "--json").objects[0]["bytes"] < 1 << 20, "local retention")

        (segment,) = tmp_path.glob(f"*/logs/*/{lost:020}-*.log")
        segment.unlink()
        wait_until(lambda: "bucket-lost" in advice_of(odradek), "the audit to find the loss")
        (command,) = advice_of(odradek)["bucket-lost"]
        ran = odradek(*command)

        assert ran.code == (command[0] == "restore"), ran.err  # A restore reports the gap with its exit code.
        uploaded = [str(offset) for offset in range(3) if offset != lost]
        assert odradek.ok("consume", topic, "-e", "-f", "%o\\n").lines[:2] == uploaded


def test_a_certificate_of_another_listener_and_its_renewal(witness, tmp_path):
    authority = Authority(tmp_path)
    with held_port() as held:
        config = {"listeners": f"PLAINTEXT://127.0.0.1:0,OUT://127.0.0.1:{held.getsockname()[1]}", "http.listener": "0"}
        config |= {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OUT:SSL", **authority.settings("n", days=0.1)}
        with Broker(config=config) as broker:
            expect, gauge = witness([broker]), "odradek_certificate_expiry_timestamp_seconds{listener=OUT}"
            expect("a certificate expires")
            before = scrape(http_port(broker.ready_line))[gauge]

            authority.issue("n", days=30)

            expect("none")
            assert scrape(http_port(broker.ready_line))[gauge] > before + 29 * 86_400


def test_a_user_without_rights_learns_what_is_missing_and_sees_the_certificate(odradek, tmp_path):
    authority = Authority(tmp_path)
    with held_port() as held:
        address = f"127.0.0.1:{held.getsockname()[1]}"
        config = {
            "listeners": f"PLAINTEXT://127.0.0.1:0,OUT://{address}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OUT:SSL",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            **authority.settings("n", days=0.1),
        }
        with Broker(config=config):
            tls = ("-b", address, "-X", "security.protocol=SSL", "-X", f"ssl.truststore.location={authority.file}")
            expiring = odradek("cluster", "health", *tls)
            ignored = odradek("cluster", "health", *tls, "--ignore", "certificate-expiring")

    assert (expiring.code, ignored.code) == (3, 1)
    assert f"the certificate of node 0 for {address} expires" in expiring.out
    assert re.search("^UNKNOWN.*not checked: the quorum: .*AUTHORIZATION_FAILED", ignored.out, re.DOTALL)
