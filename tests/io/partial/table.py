"""The table of all commands, shims, pages and `Client` methods that only read, each with its true answer."""

from collections.abc import Callable
from typing import NamedTuple

from odradek.core.security.acl import AclFilter, Permission
from odradek.io.client import Client
from odradek.io.client.admin.configs import TOPIC
from odradek.io.client.admin.offsets import LATEST
from odradek.io.tools.lag.monitor import Monitor
from tests.io.partial.truth import Facts, View
from tests.io.partial.world import NODES, QUEUE, QUOTA, RETENTION_MS


class Printed(NamedTuple):
    """A command, a shim or a page. In `line`, {topic}, {group} and {txn} are names, and {path} is a new path. The facts
    are the matches of `pattern` in the lines of the output, whose blanks are squeezed."""

    line: str
    pattern: str
    truth: Callable[[View], Facts]
    is_sum: bool = False
    """Whether the facts are sums or counts, which may be too small in a result that is marked as incomplete."""
    repeats: bool = False
    """Whether a fact may be shown more than once."""
    code: int = 0
    """The exit code of a complete result."""

    @property
    def name(self) -> str:
        return self.line


class Called(NamedTuple):
    """A call of the Python API, as a careful user makes it. Only a `ClientError` marks its result."""

    name: str
    read: Callable[[Client, View], Facts]
    truth: Callable[[View], Facts]
    is_sum: bool = False


def always(*facts: object) -> Callable[[View], Facts]:
    return lambda view: facts


def lag_report(client: Client, view: View) -> Facts:
    report = Monitor().poll(client)
    groups = report.groups.items() if not report.reading.problems else ()
    facts = [(name, group.lag) for name, group in groups if name != QUEUE and group.partitions]
    return [MARKED] if report.reading.problems else facts


MARKED = "incomplete"
"""The fact with which a call that raises nothing says that its result is incomplete."""

T, G, X, N = r"(t\d)", r"(g\d)", r"(x\d)", r"(\d+)"
LAG = rf"^{G} {T} {N} {N} {N} {N}"
RECORD = rf'"n": {N}'
TXN_STATE = rf"^{X} .*?\b(Empty|Ongoing|Complete\w+)"
GROUP_TOOL = "kafka-consumer-groups"
NO_HANGING = "No transaction hangs"

COMMANDS = [
    Printed("topic list", rf"^{T}$", lambda view: view.topics),
    Printed("topic list -v", rf"^{T} {N}", View.partition_counts),
    Printed("topic size", rf"^{T} \d+ {N}", View.sizes),
    Printed("topic size -o json", rf'"topic": "{T}".*"bytes": {N}', View.sizes),
    Printed(
        "topic size {topic} --partitions", rf"^{T} {N} {N}", lambda view: [(*at, log.size) for at, log in view.logs]
    ),
    Printed("topic describe", rf"^Topic: {T} Partition: {N} .*Replicas: (\S+)", View.replicas),
    Printed("topic describe {topic}", rf"retention.ms={N}", View.retention_if_allowed),
    Printed(
        "topic delete-records {topic} --before end",
        rf"^{T} {N} {N} {N}",
        lambda view: [(*at, log.start, log.end) for at, log in view.logs],
    ),
    Printed("partition list", rf"^{T} {N} \S+ (\S+)", View.replicas),
    Printed("partition losses", rf"^{T}", always()),
    *(Printed(line, rf"^{T} deleted", View.trash) for line in ("trash list", "trash empty")),
    Printed("broker list", r"^(\d) 127", View.live_nodes),
    Printed("broker describe", r"^(\d) node.id", always(*NODES)),
    Printed("broker connections", r"^(\d) User:\w+ \S+ odradek-cli ", View.live_nodes, repeats=True),
    Printed("user list", r"^(\w+) SCRAM-SHA-256", always("carol")),
    Printed("quota list", rf"^carol .* {N}", always(QUOTA)),
    Printed("acl list", r"^\w+ (\S+) .* DENY", View.denials),
    Printed("token list", r"^(\S{22}) User", lambda view: [view.world.token.id]),
    Printed("version", "^odradek", always("odradek")),
    Printed("cluster describe", r"^(\d) 127", always(*NODES)),
    Printed("cluster health", r"^HEALTHY: (\d) of 3", lambda view: [len(view.responsive_nodes)]),
    Printed(
        "cluster check",
        rf"^\* topic {T} has replication factor",
        lambda view: {at.topic for at, log in view.all_logs if len(log.replicas) < len(NODES)},
        code=3,
    ),
    Printed("group list", r"^([gq]\d)$", View.listed_groups),
    Printed("group describe {group}", LAG, View.lags),
    Printed("group describe {group} --state", rf"^{G} .* Empty", lambda view: [view.group]),
    Printed("group describe {group} --status --watch 0.1", LAG, View.lags),
    Printed("group list --status --watch 0.1", rf"^{G} \w+ 0 {N}", View.total_lags, is_sum=True),
    Printed("group explain {group}", rf"^Group {G}: classic", lambda view: [view.group]),
    Printed(
        "group reset-offsets {group} --all-topics --to earliest",
        rf"^{G} {T} {N} {N} {N}",
        lambda view: [(view.group, *at, view.world.logs[at].start, old) for at, old in view.offsets().items()],
    ),
    Printed("txn list", TXN_STATE, View.txn_states),
    Printed("txn describe {txn}", TXN_STATE, View.txn_state),
    Printed("txn describe-producers --topic {topic}", rf"^{T} {N} .* {N}$", View.open_offsets),
    Printed("txn find-hanging --topic {topic}", NO_HANGING, lambda view: view.is_knowable(NO_HANGING)),
    Printed("consume {topic} -o start -e", RECORD, View.committed),
    Printed("sql 'select _value from {topic}'", RECORD, View.committed),
    Printed("sql 'select count(*) from {topic}'", rf"^{N}$", lambda view: [len(view.committed())], is_sum=True),
    Printed(
        "export {topic} {path}",
        rf"/{N}-\S+: {N} record",
        lambda view: [(at.partition, len(log.committed)) for at, log in view.logs if log.committed],
        is_sum=True,
    ),
    Printed("erase {topic} --where n>0", rf"^{T} {N} {N} matched", View.written_counts, is_sum=True),
    Printed("erase --status", rf"^{T}", always()),
    Printed("apply --export", rf"^- name: {T}", lambda view: view.topics),
    # A backup is made for the day on which the cluster is gone, so it is right only with all that the cluster has.
    Printed("backup {path}", rf"^Saved {N} topic", lambda view: [len(view.world.topics)], is_sum=True),
    Printed("mirror status", rf"^{T}", always()),
]

SHIMS = [
    Printed("kafka-topics --list", rf"^{T}$", lambda view: view.topics),
    Printed("kafka-topics --describe", rf"^Topic: {T} Partition: {N} .*Replicas: (\S+)", View.replicas),
    Printed("kafka-get-offsets --topic {topic}", rf"^{T}:{N}:{N}", View.ends),
    Printed("kafka-log-dirs --describe", rf'"partition":"(t\d-\d)","size":{N}', View.replica_sizes),
    Printed("kafka-configs --describe --entity-type topics", rf"for topic {T} are", lambda view: view.topics),
    Printed("kafka-configs --describe --entity-type brokers", r"for broker (\d)", always(*NODES)),
    Printed("kafka-console-consumer --topic {topic} --from-beginning --timeout-ms 9000", RECORD, View.written),
    Printed("kafka-groups --list", r"^([gq]\d)", View.listed_groups),
    Printed(f"{GROUP_TOOL} --list", rf"^{G}", lambda view: set(view.listed_groups()) - {QUEUE}),
    Printed(f"{GROUP_TOOL} --describe --all-groups", LAG, View.all_lags),
    Printed("kafka-share-groups --describe --all-groups", rf"^{QUEUE} {T} {N} {N}", View.queue_starts),
    Printed("kafka-transactions list", TXN_STATE, View.txn_states),
    Printed("kafka-transactions find-hanging --topic {topic}", "^Topic", lambda view: view.is_knowable("Topic")),
    Printed("kafka-acls --list", "permissionType=(DENY)", lambda view: ["DENY"] * len(view.world.denials)),
    Printed("kafka-broker-api-versions", r"\(id: (\d)", always(*NODES)),
    Printed("kafka-delegation-tokens --describe", r"^(\S{22}) \S+ User", lambda view: [view.world.token.id]),
    Printed("kafka-cluster cluster-id", r"^Cluster ID: (\w+)", always("town")),
    Printed("kafka-metadata-quorum describe --status", r"^ClusterId: (\w+)", always("town")),
    Printed("kafka-features describe", r"^Feature: (group.version)", always("group.version")),
]

PAGES = [
    Printed("/", rf"{N} topics?, \d+ partition", lambda view: [len(view.topics)]),
    Printed("/cluster", r"^Broker (\d) ", always(*NODES)),
    Printed("/connections", r"^(node-\d) User:admin", lambda view: view.live_nodes("node-{}")),
    Printed("/check", r"^replication-factor (failed|passed)", View.replication_verdict, repeats=True),
    *(Printed(f"/broker?id={node}", r"^node.id .* (\d)$", always(node)) for node in NODES),
    Printed("/users", r"^(\w+) SCRAM-SHA-256", always("carol")),
    Printed("/acls", r"^User:alice deny [a-z ]+? (\w\d|kafka-cluster) ", View.denials),
    Printed("/quotas", r"^user (\w+)", always("carol")),
    Printed("/mirrors", rf"^{T}", always()),
    Printed("/topics", rf"^{T} {N} ", View.partition_counts),
    Printed("/partitions?topic={topic}", rf"^Messages {N} ", View.offset_count, is_sum=True),
    Printed("/settings?topic={topic}", rf"^retention.ms this topic {N}", always(RETENTION_MS)),
    Printed("/messages?topic={topic}&q=n", rf"^{N} match", lambda view: [len(view.written())], is_sum=True),
    Printed("/query?sql=select+count(*)+from+{topic}", rf"^{N}$", lambda view: [len(view.committed())], is_sum=True),
    Printed(
        "/query-download?sql=select+count(*)+from+{topic}",
        rf"^{N}$",
        lambda view: [len(view.committed())],
        is_sum=True,
    ),
    Printed("/consumers?topic={topic}", rf"^{G} ", View.readers),
    Printed("/groups", rf"^{G} ", View.shown_groups),
    Printed("/group?group={group}", rf"^{T}-{N} \D+ {N} {N} ", lambda view: [lag[1:5] for lag in view.lags()]),
    Printed("/transactions", TXN_STATE, View.txn_states),
    Printed("/trash", rf"^{T} \S+ deleted", View.trash),
    *(
        Printed(f"/{page}?topic={{topic}}", rf"^Messages {N}$", View.offset_count, is_sum=True)
        for page in ("delete-topic", "purge-topic")
    ),
]


def _all(by_broker) -> list:
    return [item for items in by_broker.checked().values() for item in items]


def _lag_rows(client: Client, view: View) -> Facts:
    lag = client.group_lags([view.group]).checked()[view.group]
    return [(view.group, *at, entry.offset, entry.end, entry.lag) for at, entry in lag.partitions.items()]


def _settings(client: Client, view: View) -> Facts:
    entries = client.read_configs(TOPIC, [view.topic]).checked()[view.topic]
    return [entry.value for entry in entries if entry.name == "retention.ms"]


def _replica_sizes(client: Client, view: View) -> Facts:
    logs = [item for directory in _all(client.read_log_dirs()) for item in directory.logs.items()]
    return [(at, log.size) for at, log in logs if not at.topic.startswith("__")]


def _open_offsets(client: Client, view: View) -> Facts:
    producers = _all(client.producers_by_partition(view.partitions))
    return [(*producer.place, producer.start_offset) for producer in producers if producer.start_offset is not None]


def _positions(view: View) -> Facts:
    return view.offsets().items()


METHODS = [
    Called("metadata", lambda client, _: [n for n in client.metadata().topics if n[0] == "t"], lambda v: v.topics),
    Called("read_configs", _settings, always(RETENTION_MS)),
    Called(
        "list_offsets",
        lambda client, view: client.list_offsets(dict.fromkeys(view.partitions, LATEST)).checked().items(),
        lambda view: [(at, log.end) for at, log in view.logs],
    ),
    Called("read_log_dirs", _replica_sizes, View.replica_sizes),
    Called("reassignments", lambda client, _: client.reassignments(), always()),
    Called("groups_by_broker", lambda client, _: {g.name for g in _all(client.groups_by_broker())}, View.listed_groups),
    Called("describe_group", lambda client, view: [client.describe_group(view.group).state], always("Empty")),
    Called(
        "group_state",
        lambda client, view: [(at, found.offset) for at, found in client.group_state(view.group).positions.items()],
        _positions,
    ),
    Called("group_lags", _lag_rows, View.lags),
    Called(
        "group_lags total",
        lambda client, view: [client.group_lags([view.group]).checked()[view.group].total],
        lambda view: [view.total_lag()],
    ),
    Called("committed_offsets", lambda client, view: client.committed_offsets(view.group).items(), _positions),
    Called(
        "share_offsets",
        lambda client, _: [(*at, offsets.start) for at, offsets in client.share_offsets(QUEUE).items()],
        View.queue_starts,
    ),
    Called(
        "transactions_by_broker",
        lambda client, _: {(txn.transactional_id, txn.state) for txn in _all(client.transactions_by_broker())},
        View.txn_states,
    ),
    Called(
        "describe_transaction", lambda c, view: [(view.txn, c.describe_transaction(view.txn).state)], View.txn_state
    ),
    Called("producers_by_partition", _open_offsets, View.open_offsets),
    Called(
        "find_hanging", lambda c, view: c.find_hanging(view.partitions) or ["none"], lambda v: v.is_knowable("none")
    ),
    Called("describe_cluster", lambda client, _: [node.id for node in client.describe_cluster().nodes], always(*NODES)),
    Called(
        "list_acls",
        lambda client, _: [acl.name for acl in client.list_acls(AclFilter()) if acl.permission == Permission.DENY],
        View.denials,
    ),
    Called(
        "list_quotas",
        lambda client, _: [int(quotas["producer_byte_rate"]) for quotas in client.list_quotas().values()],
        always(QUOTA),
    ),
    Called("list_users", lambda client, _: client.list_users(), always("carol")),
    Called("list_tokens", lambda c, _: [token.id for token in c.list_tokens()], lambda view: [view.world.token.id]),
    Called("lag", lag_report, View.total_lags),
]

Reading = Printed | Called
READINGS: list[Reading] = [*COMMANDS, *SHIMS, *PAGES, *METHODS]

NOT_READINGS = {
    "It changes something. The commands in the simulator meet faults.": (
        *("produce", "restore", "fault add", "fault remove", "txn abort", "group alter", "group delete"),
        *("topic clean", "topic create", "topic alter", "topic delete", "topic replay", "topic keep-local"),
        *("broker alter", "cluster rebalance", "cluster add-controller", "cluster remove-controller"),
        *("cluster unregister", "cluster upgrade", "partition reassign", "partition elect", "trash restore"),
        *("user create", "user alter", "user delete", "token create", "token renew", "token expire", "acl add"),
        *("acl remove", "quota set", "quota remove", "mirror run", "mirror promote"),
        *("kafka-console-producer", "kafka-console-share-consumer", "kafka-delete-records", "kafka-leader-election"),
        *("kafka-reassign-partitions", "erase_records"),
        *("create_topics", "delete_topics", "grow_topic", "change_configs", "delete_records", "reassign", "elect"),
        *("commit", "delete_offsets", "delete_groups", "set_share_offsets", "delete_share_offsets", "abort_hanging"),
        *("abort_transaction", "add_voter", "remove_voter", "unregister_broker", "raise_features", "create_acls"),
        *("delete_acls", "alter_quotas", "set_password", "delete_user", "create_token", "renew_token", "expire_token"),
    ),
    "It needs a second cluster, or a feature that the world does not use.": (
        *("mirror verify", "fault list", "kafka-client-metrics", "kafka-streams-groups"),
        *("erasure_counters", "erasure_statuses", "wait_for_erasures"),
    ),
    "It reads a schema registry or Kafka Connect, or no cluster.": (
        *("schema list", "schema show", "schema register", "schema check", "schema config", "schema delete"),
        *("registry", "/schemas", "/schema", "/connectors", "/connector", "/preferences", "/{other}"),
        *("kafka-dump-log", "kafka-run-class", "kafka-server-start", "kafka-server-stop", "kafka-storage"),
    ),
    "It serves the same reading as a row does, in another format.": (
        *("console", "/tail", "/download", "/message", "/bytes", "/metrics", "/health/metrics"),
        "/v3/kafka{rest:path}",
    ),
}
"""The commands, shims, reading pages and methods that have no row, by the reason."""
