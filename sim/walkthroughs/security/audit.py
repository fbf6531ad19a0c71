"""These walkthroughs check the lines of the audit log (`docs/operating/acls.md`)."""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from odradek.core import events
from odradek.core.wire import mirrors, scram, tokens, topics
from odradek.core.wire.registry import NAMES
from odradek.sim.clients import messages
from odradek.sim.clients.contents import filled
from odradek.sim.clients.operators import quota_change
from odradek.sim.clients.scripted.requests import offset_commit, topic_creation, topic_growth
from odradek.sim.walkthroughs.client import OFFSETS_BY_NAME, SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.operating import config_requests as configs
from odradek.sim.walkthroughs.operating.config_requests import Resource, incremental, replacement
from odradek.sim.walkthroughs.peer import ADDRESS, Peer, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security import admin_requests as security

SETTINGS: Final = (
    security.SECURED
    | security.AUTHORIZED
    | {
        "audit.log.enable": "true",
        "auto.create.topics.enable": "true",
        "delegation.token.secret.key": "key",
    }
)
HIDDEN: Final = "[hidden]"
MISSING: Final = "UNKNOWN_TOPIC_OR_PARTITION"
PARTITION: Final = ("orders", 0)
WINDOW_MS: Final = 10_000
LINES_MAX: Final = 20
"""The lines that one source of failures gets in a window."""


class Line(NamedTuple):
    """The fields of an audit line that describe a change."""

    resource: str
    """The type and the name, with a space between them."""
    old: object
    new: object
    error: str | None = None


class Auditor:
    """A client that reads the audit lines which its requests cause."""

    def __init__(self, peer: Peer) -> None:
        self.peer = peer
        self.cluster = peer.cluster
        self.sandbox = peer.sandbox
        self._read = len(self.cluster.logged("audit"))

    def new_lines(self) -> list[Mapping[str, Any]]:
        lines = self.cluster.logged("audit")[self._read :]
        self._read += len(lines)
        return lines

    def expect_fields(self, names: str, *promised: tuple[object, ...]) -> None:
        """Check some fields of all new lines. `names` are separated by spaces."""
        actual = [tuple(line[name] for name in names.split()) for line in self.new_lines()]
        self.sandbox.expect(f"the fields {names} of the audit lines", actual, list(promised))

    def expect_lines(self, action: str, *promised: Line) -> None:
        actual = []
        for line in self.new_lines():
            origin = [line[name] for name in ("action", "address", "client_id", "count", "outcome")]
            outcome = "failure" if line["error"] else "success"
            self.sandbox.expect(
                "the origin of an audit line", origin, [action, ADDRESS, self.peer.client_id, 1, outcome]
            )
            actual.append(Line(f"{line['resource_type']} {line['resource']}", line["old"], line["new"], line["error"]))
        self.sandbox.expect(f"the audit lines of {action}", actual, list(promised))

    def check(self, request: Any, *promised: Line, version: int | None = None) -> None:
        """Send a request, which must have exactly these lines when its response arrives."""
        self.peer.request(request, version)
        self.expect_lines(type(request).__name__.removesuffix("Request"), *promised)


def _request(api: str, **values: Any) -> Any:
    """Build a request of the highest version with one entry in each list, and with these values at any depth."""
    return filled(NAMES[api].request, NAMES[api].highest, timeout_ms=5000, **values)


def _topic(partitions: int, replicas: int = 1, **settings: str) -> dict[str, object]:
    return {"partitions": partitions, "replication_factor": replicas, "configs": settings}


def audit_describes_each_change(sandbox: Sandbox) -> None:
    """Each resource of an administrative request gets one line, with its value before and after, or with the error.
    Dry runs get none. Secrets are hidden, and long values are cut."""
    cluster = nearby_node(sandbox, SETTINGS)
    auditor = Auditor(Peer(cluster))
    for check in (_check_topics, _check_settings, _check_partitions, _check_groups, _check_access, _check_cluster):
        check(auditor)
    _check_tokens(Auditor(security.logged_in(cluster, "alice")))
    cluster.restart(settings={"delegation.token.secret.key": None})
    line = Line("delegation_token ", None, None, "DELEGATION_TOKEN_AUTH_DISABLED")
    Auditor(security.logged_in(cluster, "alice")).check(tokens.RenewDelegationTokenRequest(), line)


def _check_topics(auditor: Auditor) -> None:
    check = auditor.check
    request = topic_creation("orders", -1, {"durability": "sync"})
    request.validate_only = True
    check(request)
    request.validate_only = False
    auditor.peer.client_id = "node-2"  # The client id of a node does not keep a client out of the log.
    check(request, Line("topic orders", None, _topic(1, durability="sync")))
    auditor.peer.client_id = "application"
    check(topic_creation("a", 1, {"key": "k"}), Line("topic a", None, _topic(1, -1, key=HIDDEN), "INVALID_CONFIG"))
    check(topic_growth("orders", 2), Line("topic orders", {"partitions": 1}, {"partitions": 2}))
    for length, shown in ((1000, "x" * 1000), (1001, "x" * 1000 + "...")):
        check(topic_growth("x" * length, 2), Line(f"topic {shown}", None, {"partitions": 2}, MISSING))
    for name in ("a", "b"):
        auditor.peer.request(_request("Metadata", name=name, allow_auto_topic_creation=True))
        auditor.cluster.settle()
        auditor.expect_lines("CreateTopics", Line(f"topic {name}", None, _topic(1)))
    ids = (auditor.cluster.image.topics["a"].topic_id, b"\xff" * 16)
    by_id = _request("DeleteTopics", topics=tuple(topics.DeleteTopicState(name=None, topic_id=each) for each in ids))
    check(by_id, Line("topic a", _topic(1), None), Line(f"topic {'_' * 21}w", None, None, "UNKNOWN_TOPIC_ID"))
    by_name = topics.DeleteTopicsRequest(topic_names=("a", "b"), timeout_ms=5000)
    check(by_name, Line("topic a", None, None, MISSING), Line("topic b", _topic(1), None), version=5)

    attached = {"mirror": "attach", "source_cluster_id": "x"}
    for name, operation, new in (
        ("a/b", mirrors.ATTACH, attached | _topic(1)),
        ("a/b", mirrors.RESET, {"mirror": "reset", "start_offsets": {"0": 5}}),
    ):
        sizes = {"num_partitions": 1, "replication_factor": 1, "start_offset": 5}
        auditor.peer.request(_request("AlterMirrors", name=name, operation=operation, configs=(), **sizes))
        auditor.expect_fields("resource outcome new", (name, "failure", new))


def _check_settings(auditor: Auditor) -> None:
    check = auditor.check
    policy = "cleanup.policy"
    removal = incremental([Resource(configs.TOPIC, "a")], (policy, configs.DELETE, "compact"))
    check(removal, Line("topic a", {policy: None}, {policy: None}, MISSING))
    for resource, logged, name, value, shown, error in (
        (configs.CLUSTER, "broker <default>", "num.io.threads", "3", "3", None),
        (configs.NODE, "broker 1", "own.password", "3", HIDDEN, None),
        (configs.NODE, "broker 1", "num.partitions", "3", HIDDEN, "INVALID_REQUEST"),
        (Resource(configs.LOGGER, "1"), "broker_logger 1", "root", "INFO", "INFO", None),
        (Resource(configs.GROUP, "g"), "group g", "share.retry.backoff.ms", "3", "3", None),
        (Resource(configs.SUBSCRIPTION, "s"), "client_metrics s", "metrics", "*", "*", None),
    ):
        check(incremental([resource], (name, configs.SET, value)), Line(logged, {name: None}, {name: shown}, error))
    names = [f"n{number}" for number in range(101)]
    for count, mark in ((100, {}), (101, {"...": "..."})):
        auditor.peer.request(replacement(Resource(configs.TOPIC, "a"), dict.fromkeys(names[:count], "v")))
        auditor.expect_fields(
            "new reason", (dict.fromkeys(names[:100], HIDDEN) | mark, "The topic 'a' does not exist.")
        )


def _check_partitions(auditor: Auditor) -> None:
    check = auditor.check
    count = auditor.sandbox.rng.randint(1, 9)
    SandboxClient(auditor.cluster).produce(PARTITION, count)
    auditor.expect_fields("action outcome resource reason", ("Produce", "success", "orders", "wrote records"))
    start = "log_start_offset"
    check(messages.delete_records(PARTITION, -1), Line("partition orders-0", {start: 0}, {start: count}))
    check(messages.delete_records(("orders", 2), 1), Line("partition orders-2", None, {start: 1}, MISSING))
    for index, replicas, line in (
        (0, (1,), Line("partition orders-0", {"replicas": [1]}, {"replicas": [1]})),
        (2, (1,) * 100, Line("partition orders-2", None, {"replicas": [1] * 100}, MISSING)),
        (2, (1,) * 101, Line("partition orders-2", None, {"replicas": [*[1] * 100, "..."]}, MISSING)),
    ):
        check(_request("AlterPartitionReassignments", name="orders", partition_index=index, replicas=replicas), line)
    for election_type in (0, 1):
        check(_request("ElectLeaders", election_type=election_type, topic_partitions=None))
    lines = [
        Line(f"partition orders-{2 + number}", None, {"election": "unclean"}, MISSING) for number in range(LINES_MAX)
    ]
    check(_request("ElectLeaders", election_type=1, topic="orders", partitions=tuple(range(30))), *lines)
    marker = _request("WriteTxnMarkers", producer_id=7, transaction_result=True, name="a")
    check(marker, Line("partition a-0", None, {"producer_id": 7, "transaction": "commit"}, MISSING))
    auditor.peer.client_id = "node-2"
    check(marker)
    auditor.peer.client_id = "application"


def _check_groups(auditor: Auditor) -> None:
    check = auditor.check
    check(offset_commit("g", PARTITION, 1), version=OFFSETS_BY_NAME)  # The group has no coordinator yet.
    SandboxClient(auditor.cluster).groups()
    auditor.expect_fields("resource reason", ("__consumer_offsets", "automatic creation"))
    check(offset_commit("g", PARTITION, 1, "member", 1), version=OFFSETS_BY_NAME)
    by_id = offset_commit("g", PARTITION, 5)
    by_id.topics[0].topic_id = auditor.cluster.image.topics["orders"].topic_id
    check(by_id, Line("group g", None, {"orders-0": 5}))
    check(by_id)
    check(offset_commit("g", ("orders", 1), 3), Line("group g", None, {"orders-1": 3}), version=OFFSETS_BY_NAME)
    check(_request("OffsetDelete", group_id="g", name="orders"), Line("group g", {"orders-0": 5}, {"orders-0": None}))
    check(
        _request("OffsetDelete", group_id="h", name="orders"),
        Line("group h", None, {"orders-0": None}, "GROUP_ID_NOT_FOUND"),
    )
    removal = _request("LeaveGroup", group_id="g", member_id="", group_instance_id="static")
    check(removal, Line("group g", {"member": "static"}, None, "UNKNOWN_MEMBER_ID"))
    lines = (Line("group g", {"orders-1": 3}, None), Line("group h", None, None, "GROUP_ID_NOT_FOUND"))
    check(_request("DeleteGroups", groups_names=("g", "h")), *lines)


def _check_access(auditor: Auditor) -> None:
    check = auditor.check
    acl = {
        "pattern_type": "LITERAL",
        "principal": "User:alice",
        "host": "*",
        "operation": "READ",
        "permission": "ALLOW",
    }
    lines = (Line("topic orders", None, acl), Line("topic orders", None, acl | {"operation": "99"}, "INVALID_REQUEST"))
    check(security.acl_creation(security.Acl(), security.Acl(operation=99)), *lines)
    lines = (Line("topic orders", acl, None), Line("99 *", acl, None, "INVALID_REQUEST"))
    check(security.acl_deletion(security.ANY_ACL, security.Acl(99, None)), *lines)
    key = "producer_byte_rate"
    for rate, old, new, error in (
        (9.0, None, 9, None),
        (float("inf"), 9, "inf", "INVALID_REQUEST"),
        (None, 9, None, None),
    ):
        line = Line("quota client-id=<default>,user=bob", {key: old}, {key: new}, error)
        check(quota_change({"user": "bob", "client-id": None}, **{key: rate}), line)
    credential = {"mechanism": "SCRAM-SHA-256", "iterations": 4096}
    lines = (
        Line("user a", None, credential),
        Line("user b", None, credential | {"mechanism": 3}, "UNSUPPORTED_SASL_MECHANISM"),
    )
    check(security.user_changes(security.upsertion("a"), security.upsertion("b", 3)), *lines)
    check(
        security.user_changes(*[security.upsertion("a")] * 2),
        *[Line("user a", credential, credential, "DUPLICATE_RESOURCE")] * 2,
    )
    deletion = scram.ScramCredentialDeletion(name="a", mechanism=security.SHA_256)
    check(security.user_changes(deletion), Line("user a", credential, None))


def _check_cluster(auditor: Auditor) -> None:
    for request, resource_type, resource, new in (
        (_request("UnregisterBroker", broker_id=9), "broker", "9", None),
        (_request("UnregisterController", controller_id=9), "controller", "9", None),
        (_request("UpdateFeatures", feature="own", max_version_level=2), "feature", "own", {"level": 2}),
    ):
        auditor.peer.request(request)
        auditor.expect_fields("resource_type resource outcome new", (resource_type, resource, "failure", new))
    auditor.sandbox.sleep(WINDOW_MS)
    auditor.expect_fields("count")
    auditor.peer.expect(replacement(configs.CLUSTER, {"topic.policy.min.replication.factor": 2}))
    auditor.new_lines()
    auditor.peer.request(_request("Metadata", name="c", allow_auto_topic_creation=True))
    auditor.cluster.settle()
    auditor.expect_fields("action resource error", ("CreateTopics", "c", "POLICY_VIOLATION"))


def _check_tokens(auditor: Auditor) -> None:
    revocation = tokens.ExpireDelegationTokenRequest(hmac=b"unknown", expiry_time_period_ms=-1)
    auditor.check(revocation, Line("delegation_token ", None, None, "DELEGATION_TOKEN_NOT_FOUND"))
    auditor.peer.request(tokens.CreateDelegationTokenRequest(owner_principal_type="User", owner_principal_name="bob"))
    auditor.expect_fields(
        "principal outcome resource reason", ("User:alice", "denied", "User:bob", "needs CREATE_TOKENS on USER")
    )


def floods_are_summarized(sandbox: Sandbox) -> None:
    """In ten seconds, the audit log has 20 denials or failures for each of 100 sources. The others are counted in
    summaries, at the end of that time or when the node stops. The node's own log has 50 distinct warnings a minute."""
    cluster = nearby_node(
        sandbox, SETTINGS | {"connection.failed.authentication.delay.ms": 0, "log.retention.check.interval.ms": None}
    )
    auditor = Auditor(Peer(cluster))
    excess = sandbox.rng.randint(2, 5)
    _check_denials(auditor, excess)

    for number in range(LINES_MAX + excess):
        peer = Peer(cluster, port=security.SASL_PORT)
        security.plain_login(peer, f"user{number}", error="SASL_AUTHENTICATION_FAILED")
    auditor.expect_fields(
        "principal client_id reason",
        *[(f"User:user{number}", "application", "unknown user") for number in range(LINES_MAX)],
    )
    addresses = [f"10.0.1.{number}" for number in range(101)]
    for address in (*addresses, addresses[0]):
        cluster.hosts["w1"].post(events.HandshakeFailed(address, "TLS", "no certificate"))
    sandbox.sleep(1)
    auditor.expect_fields("address principal", *[(address, None) for address in (*addresses[:99], addresses[0])])

    application = SandboxClient(cluster)
    application.create_topic("orders")
    application.groups()
    auditor.new_lines()
    for offset in (*range(LINES_MAX + excess), 0):
        application.commit("g", PARTITION, offset)
    auditor.expect_fields("new", *[({"orders-0": offset},) for offset in (*range(LINES_MAX), 0)])
    auditor.peer.request(security.acl_creation(*[security.Acl(name="")] * (LINES_MAX + 1)))
    auditor.expect_fields("outcome", *[("failure",)] * LINES_MAX)
    cluster.restart()
    summaries = (
        ("Login", ADDRESS, excess),
        ("Login", "*", 2),
        ("OffsetCommit", application.name, excess),
        ("CreateAcls", ADDRESS, 1),
    )
    auditor.expect_fields("action address count", *summaries)
    _check_closed_connections(auditor)


def _check_denials(auditor: Auditor, excess: int) -> None:
    sandbox = auditor.sandbox
    alice = security.logged_in(auditor.cluster, "alice")
    names = ["first", *(f"topic{number}" for number in range(49 + excess))]
    for _ in range(2):
        for name in (names[0], *names):
            alice.request(topic_growth(name, 2))
            sandbox.sleep(1)
        sandbox.sleep(WINDOW_MS - len(names) - 2)
        auditor.expect_fields("resource outcome", *[(name, "denied") for name in (names[0], *names[: LINES_MAX - 1])])
        sandbox.sleep(1)
        auditor.expect_fields("principal resource count", ("User:alice", "*", len(names) + 1 - LINES_MAX))
    sandbox.sleep(60_000 - 2 * WINDOW_MS)
    alice.request(topic_growth(names[0], 2))
    auditor.expect_fields("count", (1,))
    denials = 2 * len(names) + 3
    warnings = [line for line in auditor.cluster.logged("access denied") if line["level"] == "warning"]
    sandbox.expect("the warnings of denials", len(warnings), denials)
    sandbox.expect("the metric of denials", auditor.cluster.metric("odradek_denials_total"), denials)


def _check_closed_connections(auditor: Auditor) -> None:
    """A change gets exactly one line, also if its client does not wait for the response."""
    cluster = auditor.cluster
    SandboxClient(cluster).produce(PARTITION, 2)
    auditor.expect_fields("action", ("Produce",))
    for request, resource in (
        (topic_growth("orders", 2), "orders"),
        (messages.delete_records(PARTITION, 1), "orders-0"),
    ):
        _send_and_close(cluster, request)
        auditor.sandbox.sleep(6000)
        auditor.expect_fields("resource", (resource,))
    _send_and_close(cluster, messages.delete_records(PARTITION, 2))
    cluster.restart()
    auditor.expect_fields("resource", ("orders-0",))


def _send_and_close(cluster: SandboxCluster, request: Any) -> None:
    peer = Peer(cluster)
    peer.send(request)
    peer.close()
