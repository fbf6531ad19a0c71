"""This walkthrough starts a node with the settings of a Kafka broker (`docs/operating/configuration.md`)."""

from typing import Final

from odradek.core.wire.consumer_groups import ConsumerGroupDescribeRequest
from odradek.core.wire.metadata import MetadataRequest
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, errors_in
from odradek.sim.walkthroughs.members import ConsumerMember
from odradek.sim.walkthroughs.operating.config_requests import DEFAULT, NODE, STATIC, described
from odradek.sim.walkthroughs.peer import Peer, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox

KAFKA_FILE: Final = {
    "node.id": None,
    "broker.id": 1,
    "advertised.listeners": "PLAINTEXT://[2001:db8::1]:19092",
    "num.io.threads": "many",
    "own.setting": "secret",
    "log.retention.minutes": " +05",
    "log.retention.bytes": -7,
    "ssl.key.password": "secret",
    "listener.name.plaintext.ssl.client.auth": "requested",
    "listener.name.plaintext.num.network.threads": 2,
    "offsets.topic.replication.factor": None,
}
"""Changes that make the settings of a node look like those of a Kafka broker."""

SHOWN: Final = {
    "node.id": ("1", STATIC, True),
    "num.io.threads": ("many", STATIC, False),
    "num.replica.fetchers": ("1", DEFAULT, False),
    "own.setting": (None, STATIC, True),
    "log.retention.minutes": ("5", STATIC, True),
    "log.retention.ms": (None, DEFAULT, False),
    "log.retention.bytes": ("-7", STATIC, False),
    "ssl.key.password": (None, STATIC, True),
    "listener.name.plaintext.ssl.client.auth": ("requested", STATIC, True),
    "listener.name.plaintext.num.network.threads": ("2", STATIC, True),
    "offsets.topic.replication.factor": ("1", DEFAULT, True),
    "transaction.state.log.replication.factor": ("1", DEFAULT, True),
    "topic.policy.name.pattern": ("", DEFAULT, True),
    "controller.quorum.bootstrap.servers": ("", DEFAULT, True),
}
"""What DescribeConfigs shows for `KAFKA_FILE`: the value, its source, and whether the setting is read-only."""

ASSIGNORS: Final = {
    "range": ("range",),
    "com.example.Own, org.apache.kafka.coordinator.group.assignor.UniformAssignor": ("uniform",),
    "org.apache.kafka.coordinator.group.assignor.RangeAssignor,uniform": ("range", "uniform"),
    "com.example.Own": ("uniform", "range"),
}
"""Values of `group.consumer.assignors`, each with the assignors that members may request. The first is the default."""


def settings_are_checked_at_the_start(sandbox: Sandbox) -> None:
    """A node starts with the file of a Kafka broker, describes all its settings without their secrets, and offers the
    assignors that it names. `tests/core/config/test_start_cases.py` has the files that a node refuses."""
    cluster = nearby_node(sandbox, KAFKA_FILE)
    _check_description(cluster)
    cluster.stop()
    host = cluster.hosts["w1"]
    host.edits = {"offsets.topic.replication.factor": "2", "node.id": "1", "broker.id": None}
    cluster.start()
    entries = described(Peer(cluster), NODE, "transaction.state.log.replication.factor", "broker.id")
    sandbox.expect("settings that follow others", [entry.value for entry in entries.values()], ["1", "2"])
    _check_assignors(cluster)
    _check_invalid_defaults(cluster)


def _check_invalid_defaults(cluster: SandboxCluster) -> None:
    """A session that is shorter than the heartbeat interval stops a new cluster, but none that exists."""
    session = "group.consumer.session.timeout.ms"
    cluster.restart(settings={session: 3000})
    cluster.stop()
    host = cluster.hosts["w1"]
    host.wipe()
    cluster.may_halt = True
    host.start()
    cluster.sandbox.eventually("a new cluster refuses the session", lambda: session in (host.halted or ""))
    cluster.sandbox.sleep(50)
    cluster.may_halt = False
    cluster.reconfigure({session: None})
    cluster.start()


def _check_assignors(cluster: SandboxCluster) -> None:
    sandbox = cluster.sandbox
    for number, (value, offered) in enumerate(ASSIGNORS.items()):
        cluster.restart(settings={"group.consumer.assignors": value, "offsets.topic.replication.factor": 1})
        for requested in (None, "uniform", "range", "com.example.Own"):
            what = f"a member that requests the assignor {requested} of {value!r}"
            group = f"{requested}-{number}"
            member = ConsumerMember(cluster, group, "member", ["orders"], server_assignor=requested)
            errors = errors_in(member.request(member.heartbeat_request(), GROUP_COORDINATOR))
            sandbox.expect(
                f"the error for {what}", errors, "" if requested in (None, *offered) else "UNSUPPORTED_ASSIGNOR"
            )
            if not errors:
                response = member.succeed(ConsumerGroupDescribeRequest(group_ids=(group,)), GROUP_COORDINATOR)
                sandbox.expect(f"the assignor of {what}", response.groups[0].assignor_name, requested or offered[0])


def _check_description(cluster: SandboxCluster) -> None:
    sandbox = cluster.sandbox
    client = Peer(cluster)
    (broker,) = client.expect(MetadataRequest()).brokers
    sandbox.expect("the advertised broker", (broker.node_id, broker.host, broker.port), (1, "2001:db8::1", 19092))
    entries = described(client, NODE)
    for name, promised in SHOWN.items():
        entry = entries[name]
        sandbox.expect(f"the description of {name}", (entry.value, entry.config_source, entry.read_only), promised)
    values = [synonym.value for entry in entries.values() for synonym in entry.synonyms]
    sandbox.require("secret" not in values, "a synonym shows a secret")
    sandbox.require("unstable.api.versions.enable" not in entries, "an internal setting of Kafka is listed")
