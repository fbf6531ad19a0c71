"""`odradek cluster check` finds each kind of gap in a real cluster, and the commands that it recommends close it."""

import shlex
import subprocess
import threading
from contextlib import closing, contextmanager
from functools import partial
from random import Random

import pytest
from confluent_kafka import Consumer

from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.io.client import Client, TopicPartition
from odradek.io.client.link import Link
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker, Cluster, held_port
from odradek.io.tools.check.findings import Command
from odradek.io.tools.check.report import CHECKS, Waiver, parse_waivers
from tests.io.web.console.console_scene import record, topic
from tests.support.pki import Authority
from tests.support.secured import acl
from tests.support.waiting import wait_until

NAMES = [entry.name for entry in CHECKS]
SETTINGS = {
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:ANONYMOUS;User:admin",
    "offsets.topic.num.partitions": "1",
}


@pytest.fixture(scope="module")
def cluster():
    with closing(Cluster(config=SETTINGS)) as started:
        for node, rack in zip(started.nodes, "aab", strict=True):
            node.config["broker.rack"] = rack
        started.start()
        yield started


@pytest.fixture
def admin(cluster):
    with Client(cluster.bootstrap_servers) as client:
        yield client


class Checker:
    """This runs the command on one cluster."""

    def __init__(self, odradek, brokers):
        self.odradek = odradek
        self.options = ["-b", brokers]

    def run(self, *options):
        return self.odradek("cluster", "check", *self.options, *options)

    def only(self, check, *options):
        """Return the exit code and the JSON report of one check."""
        done = self.run("--json", "--waive", ",".join(set(NAMES) - {check}), *options)
        return done.code, done.objects[0]

    def gaps(self, check, resource):
        """Return the gaps of a resource, or None if something could not be checked."""
        report = self.only(check)[1]
        return None if report["not_checked"] else [gap for gap in report["gaps"] if gap["resource"] == resource]

    def close_gap(self, check, resource):
        """Wait for a gap, run its commands as they are printed, and wait until it is gone.  Returns the gap."""
        found = []
        wait_until(lambda: found.extend(self.gaps(check, resource) or ()) or found, f"{check} to find a gap")
        for command in found[0]["commands"]:
            self.odradek.ok(*shlex.split(command)[1:])
        wait_until(lambda: self.gaps(check, resource) == [], f"{found[0]} to be closed")
        return found[0]


@pytest.fixture
def checker(odradek, cluster):
    return Checker(odradek, cluster.bootstrap_servers)


@pytest.mark.parametrize(
    ("check", "settings"),
    [
        ("replication-factor", {"assignment": [[1]]}),
        ("min-insync-replicas", {"min_insync_replicas": 1}),
        ("min-insync-replicas", {"min_insync_replicas": 3}),
        ("min-insync-replicas", {"assignment": [[1]], "min_insync_replicas": 1}),
        ("unclean-election", {"unclean_leader_election_enable": "true"}),
        ("racks", {"assignment": [[1, 2], [2, 3], [2, 1]]}),
        ("retention", {"cleanup_policy": "compact,delete"}),
        ("acls", {}),
        ("compression", {}),
    ],
)
def test_the_commands_close_the_gap_of_a_topic_whose_name_looks_like_an_option(checker, admin, name, check, settings):
    topic(admin, f"-{name}", [record(b"value", b"key")], **settings)

    assert name in checker.close_gap(check, f"-{name}")["text"]


def test_the_command_relieves_a_broker_with_too_many_partitions(checker, admin, name):
    topic(admin, name, assignment=[[1]] * 9)
    wait_until(lambda: name in admin.metadata().topics, "the topic in the metadata")
    held = sum(1 in state.replicas for listed in admin.metadata().topics.values() for state in listed.partitions)
    checker.options += ["--max-partitions-per-broker", held - 2]

    assert "broker 1 holds" in checker.close_gap("partitions-per-broker", "broker-1")["text"]


@contextmanager
def polling_consumer(settings, topic_name):
    """Run a consumer in a thread: it completes a rebalance only while it is polled."""
    stopping = threading.Event()

    def poll():
        with closing(Consumer(settings | {"topic.metadata.refresh.interval.ms": 1000})) as consumer:
            consumer.subscribe([topic_name])
            while not stopping.is_set():
                consumer.poll(0.1)

    thread = threading.Thread(target=poll, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stopping.set()
        thread.join(60)


def test_the_command_gives_idle_members_a_partition_and_a_group_name_stays_text(checker, cluster, admin, name):
    group = "$(reboot) `x`\x1b[2J\nREADY"
    topic(admin, name, [record(b"value")])
    settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": group, "heartbeat.interval.ms": 200}
    with polling_consumer(settings, name), polling_consumer(settings, name):
        wait_until(lambda: r"`x`\x1b[2J\nREADY has 2 members for 1 partition" in checker.run().out, "the gap")
        checker.close_gap("idle-members", group)


def test_only_the_newest_batches_show_how_producers_are_configured(checker, odradek, admin, name):
    topic(admin, name)
    odradek.ok("produce", name, "--no-idempotence", *checker.options, stdin=b"old\n")
    wait_until(lambda: checker.gaps("idempotence", name), "the gap")

    odradek.ok("produce", name, "-z", "gzip", *checker.options, stdin=b"new\n" * 20)

    assert checker.gaps("idempotence", name) == checker.gaps("compression", name) == []


@pytest.fixture
def consumed(odradek):
    """A checker for a broker whose topics have consumers, except for `unread`; and a factory of its clients."""
    values = {"plain": b"text", "known": b"\0\0\0\0\1x", "unknown": b"\0\0\0\0\7x", "empty": None}
    with Broker(config={"offsets.topic.num.partitions": "1"}) as broker, Client(broker.bootstrap_servers) as client:
        for name, value in (values | {"unread": b"text"}).items():
            topic(client, name, [record(value)])
        client.commit("readers", {TopicPartition(name, 0): 0 for name in values})
        yield Checker(odradek, broker.bootstrap_servers), partial(Client, broker.bootstrap_servers)


def resources(findings):
    return [finding["resource"] for finding in findings]


def test_without_a_registry_schemas_are_judged_by_the_values(consumed):
    report = consumed[0].only("schemas")[1]

    assert (resources(report["gaps"]), resources(report["not_checked"])) == (["plain"], ["empty"])


def test_a_topic_needs_its_subject_or_a_registered_id_in_its_values(consumed, tmp_path, monkeypatch):
    checker, connect = consumed
    monkeypatch.chdir(tmp_path)
    (tmp_path / "FILE").write_text('"string"')
    with SchemaRegistry(connect) as registry:
        checker.options += ["--registry", registry.url.replace("//", "//user:hunter2@")]
        assert "hunter2" not in str(checker.close_gap("schemas", "plain"))
        assert resources(checker.only("schemas")[1]["gaps"]) == ["empty", "unknown"]


def test_a_registry_that_is_down_leaves_the_check_open(consumed):
    with held_port() as unused:
        code, report = consumed[0].only("schemas", "--registry", f"http://127.0.0.1:{unused.getsockname()[1]}")

    assert (code, report["gaps"]) == (1, [])
    assert "registry cannot be read" in report["not_checked"][0]["reason"]


def test_the_check_sends_only_requests_that_read(consumed, monkeypatch):
    checker, connect = consumed
    sent = set()
    send = Link.send

    def recording_send(link, body, **options):
        if link.address in client.addresses:
            sent.add(type(body).__name__)
        return send(link, body, **options)

    with connect() as client:
        monkeypatch.setattr(Link, "send", recording_send)
        before = client.metadata().topics
        assert checker.run().code == 3
        assert client.metadata().topics == before

    others = {name.removesuffix("Request") for name in sent if not name.startswith(("Describe", "List"))}
    assert {"Fetch"} <= others <= {"ApiVersions", "Metadata", "Fetch", "OffsetFetch"}


def test_waivers_apply_to_a_whole_check_or_to_matching_resources(consumed):
    checker = consumed[0]

    assert resources(checker.only("retention", "--waive", "retention:un*,retention:empty")[1]["gaps"]) == [
        "known",
        "plain",
    ]
    assert resources(checker.only("replication-factor", "--waive", "replication-factor:?*")[1]["gaps"]) == ["cluster"]
    assert checker.only("tls", "--waive", "tls:PLAINTEXT")[0] == 0
    misspelt = checker.run("--waive", "rack")
    assert (misspelt.code, "did you mean racks?" in misspelt.err) == (2, True)


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    """The options, except for the user, that reach a broker with a listener of each kind."""
    authority = Authority(tmp_path_factory.mktemp("pki"))
    protocols = {"APPS": "SASL_SSL", "MUTUAL": "SSL", "OPEN": "SSL", "CLEAR": "SASL_PLAINTEXT", "OLD": "PLAINTEXT"}
    config = {
        "listeners": ",".join(f"{name}://127.0.0.1:0" for name in protocols),
        "listener.security.protocol.map": ",".join(map(":".join, protocols.items())),
        "inter.broker.listener.name": "OLD",
        "listener.name.mutual.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.jaas.config": "PlainLoginModule required user_admin=hunter2 user_app=hunter2 user_auditor=hunter2;",
    }
    login = {"ssl.ca.location": authority.file, "sasl.mechanism": "PLAIN", "sasl.password": "hunter2"}
    with Broker(config=SETTINGS | config | authority.settings("node")) as broker:
        with Client(broker.bootstrap_servers, security=login | {"sasl.username": "admin"}) as client:
            for name in ("visible", "hidden"):
                topic(client, name, [record(b"value")])
            client.commit("readers", {TopicPartition("visible", 0): 0})
            rights = ["DESCRIBE CLUSTER", "DESCRIBE_CONFIGS CLUSTER", "DESCRIBE GROUP *", "READ TOPIC *"]
            auditor = [acl(right, principal="User:auditor") for right in (*rights, "DESCRIBE_CONFIGS TOPIC *")]
            client.create_acls([acl("DESCRIBE TOPIC visible"), *auditor])
        yield ["-b", broker.bootstrap_servers, *(f"-X{name}={value}" for name, value in login.items())]


def test_the_documented_rights_suffice_to_judge_every_listener(odradek, secured):
    done = odradek("cluster", "check", "--json", *secured, "-Xsasl.username=auditor")
    report = done.objects[0]

    assert report["not_checked"] == []
    assert resources(gap for gap in report["gaps"] if gap["check"] == "tls") == ["CLEAR", "OLD"]
    assert resources(gap for gap in report["gaps"] if gap["check"] == "authentication") == ["OPEN", "OLD"]
    assert "hunter2" not in done.out


def test_no_check_passes_for_a_user_without_its_rights(odradek, secured):
    report = odradek("cluster", "check", "--json", *secured, "-Xsasl.username=app").objects[0]

    assert {entry["check"] for entry in report["not_checked"] if "lacks the right" in entry["reason"]} == set(NAMES)
    assert {entry["status"] for entry in report["checks"]} == {"failed", "not checked"}


def test_a_broker_that_is_down_leaves_its_checks_open(checker, cluster, admin, name):
    topic(admin, name, [record(b"value")], assignment=[[3]])
    cluster.nodes[2].stop()

    def open_checks():
        reports = checker.run("--json").objects
        return {(entry["check"], entry["resource"]) for report in reports for entry in report["not_checked"]}

    try:
        wait_until(
            lambda: open_checks() >= {("racks", "broker-3"), ("tls", "broker-3"), ("idempotence", name)}, "the report"
        )
    finally:
        cluster.start()


def test_a_shell_reads_a_command_as_the_words_that_it_was_made_of():
    randomness = Random(1)
    words = ["".join(randomness.choices("a '\"`$();*\\!#~", k=6)) for _ in range(100)]
    line = Command("topic alter", words).line([("--command-config", "my file")])

    printed = subprocess.check_output(["sh", "-c", f'odradek() {{ printf "%s\\n" "$@"; }}; {line}'], text=True)

    assert printed.splitlines() == ["topic", "alter", *words, "--command-config", "my file"]


def test_written_waivers_are_read_back():
    randomness = Random(1)
    for _ in range(200):
        waivers = [Waiver(name, "".join(randomness.choices("a:*[é", k=3))) for name in randomness.sample(NAMES, 3)]

        assert parse_waivers(", ".join(map(":".join, waivers))) == waivers
