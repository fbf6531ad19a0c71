"""The table of all commands, shims and pages of the console, in an order in which each can succeed.

`python -m tests.io.round_trips.table` prints the round trips of each row, with few items and with many.
"""

import os
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, redirect_stderr, redirect_stdout
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.io.round_trips.counting import RoundTrips
from tests.io.round_trips.scene import Scene
from tests.support.lab_checks import measuring
from tests.support.tool_lab import ToolLab

FEW, MANY = 5, 500

SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "min.insync.replicas": "1",
    "offsets.topic.num.partitions": "6",
    "transaction.state.log.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
}


class Bound(NamedTuple):
    """A bound on bytes or batches, which may add up to `round_trips` when there are `MANY` items."""

    round_trips: int
    reason: str


AGES = Bound(12, "a reading looks up at most 200 records, in growing waves")
MERGING = Bound(12, "a change waits while another of its API is in flight; at most 512 tasks run")
MIRROR = Bound(400, "batches of 100 topics or groups, for each connection; 64 partitions are compared at a time")
WAVES = Bound(200, "a broker copies 50 partitions at a time, and the command polls until they are done")
TRANSFER = Bound(40, "requests have a limited number of partitions, and of bytes in flight")
TRASH = Bound(6, "a response lists a limited number of entries")

SLACK = 3
"""The round trips that any row may add, because a connection has at most 64 KiB of requests in flight."""
PER_RETRY = 4
"""The round trips that a row may add for each retry. With Apache Kafka, their number varies."""


class Row(NamedTuple):
    """`act` is a line for `Scene.run`, or a method of `Scene` that stands for the command `covers`."""

    act: str | Callable[[Scene], None]
    bound: Bound | None = None
    codes: tuple[int, ...] = (0, 200)
    """The exit codes or HTTP statuses that show that the command has done its work."""
    covers: str = ""
    needs_odradek: bool = False

    @property
    def name(self) -> str:
        return self.act if isinstance(self.act, str) else f"{self.covers}: one reading"


def rows(*lines: str, **more) -> list[Row]:
    return [Row(line, **more) for line in lines]


DRIFT = (3,)
GROUP_TOOL, SHARE_TOOL = "kafka-consumer-groups", "kafka-share-groups"
ALLOW = "--allow-principal User:a --operation Read"
QUOTA = "--client c producer_byte_rate"
PLAN = "kafka-reassign-partitions --reassignment-json-file HOME/plan.json"
TOPIC_PAGES = "partitions consumers settings add-partitions purge-topic delete-topic produce"

STEPS: list[Row | Callable[[Scene], None]] = [
    # Topics, brokers and groups.
    Row("apply HOME/topics.yaml", codes=DRIFT),
    Row("apply HOME/topics.yaml --execute", MERGING),
    Scene.fill_topics_and_groups,
    *rows("apply HOME/topics.yaml -o json", "apply --export"),
    *rows("topic list -v", "topic describe TOPICS", "topic size", "topic delete-records TOPICS --before 1"),
    *rows("topic alter t0 -c retention.ms=30d", "partition list", "broker list", "broker describe 1", "version"),
    *rows("broker alter --defaults -c log.retention.ms=999999999", "cluster describe", "cluster rebalance --sample 1"),
    *rows("cluster upgrade", "partition losses", "group explain g0", needs_odradek=True),
    *rows("erase TOPICS --key nobody", "erase --status", needs_odradek=True),
    Row("cluster health", codes=(0, 1)),
    Row("cluster check", codes=(1, 3)),
    *rows("group list", "group describe GROUPS"),
    *rows("group list --status --watch 0.01", "group describe GROUPS --status --watch 0.01", bound=AGES),
    *rows("group reset-offsets g0 --to 1 --topic=TOPICS", "group alter g0 -c consumer.session.timeout.ms=50000"),
    Row(Scene.read_as_lag_monitor, AGES, covers="lag"),
    Row(Scene.read_as_console, AGES, covers="console"),
    *rows("consume TOPICS -o start -e", "sql 'from t0'", "export t0 HOME/lake"),
    *rows("kafka-topics --describe", "kafka-configs --describe --entity-type topics", "kafka-get-offsets"),
    *rows("kafka-log-dirs --describe", "kafka-groups --list", "kafka-broker-api-versions"),
    *rows("kafka-configs --describe --entity-type groups", "kafka-client-metrics --describe"),
    *rows("kafka-streams-groups --describe --all-groups", f"{GROUP_TOOL} --describe --all-groups --verbose"),
    Row(f"{GROUP_TOOL} --reset-offsets --all-groups --all-topics --to-current --execute"),
    # Copies.
    Row("backup HOME/saved", TRANSFER),
    Scene.copy_to_target,
    Row("mirror status", codes=(0, 1)),  # The mirror has been stopped.
    *rows("mirror verify --from SOURCE", "mirror promote --from SOURCE --quiet 0.01", bound=MIRROR),
    # Users, quotas, ACLs and transactions.
    Row("apply HOME/others.yaml --execute", MERGING),
    *rows(f"acl add {ALLOW} --topic=TOPICS", "acl list --topic=TOPICS", "kafka-acls --list --topic=TOPICS"),
    *rows("user list", "quota list", f"quota set {QUOTA}=9", f"quota remove {QUOTA}"),
    Scene.begin_transactions,
    *rows("txn list", "txn describe TRANSACTIONS", "txn describe-producers", "txn find-hanging"),
    Row("kafka-transactions find-hanging --broker-id 1"),
    # The console. Most pages show its last reading, which has its own row above.
    Scene.read_as_console,
    *rows("broker connections", needs_odradek=True),
    *rows("/connections"),
    *rows("/", "/cluster", "/check", "/broker?id=1", "/topics", "/create-topic", "/groups", "/transactions"),
    *rows(*(f"/{page}?topic=t0" for page in TOPIC_PAGES.split()), "/change-setting?topic=t0&setting=retention.ms"),
    *rows(*(f"/{page}?group=g0" for page in ("group", "reset-offsets", "delete-group"))),
    *rows("/messages?topic=t0", "/message?topic=t0&partition=0&offset=1", "/query?sql=from+t0", "/mirrors"),
    *rows("/users", "/create-user", "/delete-user?name=u0", "/acls", "/create-acl", "/quotas", "/trash"),
    *rows("/metrics", "/health/metrics", "/v3/kafka/local/consumer"),
    # Removals.
    Row("txn abort TRANSACTIONS"),
    Row("user delete USERS", MERGING),
    *rows(f"acl remove {ALLOW} --topic=TOPICS", f"kafka-acls --add {ALLOW} --topic=NEW"),
    Row(f"kafka-acls --remove --force {ALLOW} --topic=NEW"),
    Scene.create_share_groups,
    *rows("group describe SHARES", f"{SHARE_TOOL} --describe --all-groups"),
    Row(f"{GROUP_TOOL} --delete-offsets --group g0 --topic=TOPICS"),
    Row("kafka-delete-records --offset-json-file HOME/offsets.json"),
    Row(f"{SHARE_TOOL} --delete --all-groups", MERGING),
    Row("group delete GROUPS", MERGING, codes=(0, 1)),  # Apache Kafka has removed the group without offsets.
    # Reassignments.
    Row("apply HOME/replicated.yaml --execute", WAVES, needs_odradek=True),
    Scene.write_reassignment,
    *rows(f"{PLAN} --execute --throttle 99999999", f"{PLAN} --verify", bound=MERGING),
    *rows("partition elect --all", "kafka-leader-election --election-type preferred --all-topic-partitions"),
    Scene.write_reassignment,
    Row("partition reassign --file HOME/plan.json --throttle 99999999 --wait", MERGING),
    # Changes and deletions of topics.
    *rows("topic delete TOPICS", "topic create NEW -p 1 -r 1"),
    Scene.await_new_topics,
    Row("apply HOME/changed.yaml --allow-shorter-retention --execute", MERGING),
    Row("kafka-topics --alter --topic n.* --partitions 3", MERGING),
    Scene.await_metadata,
    Row("apply HOME/pruned.yaml --prune --allow-topic-deletion --execute", MERGING),
    *rows("trash list", "trash restore t0 --execute", "trash empty --execute", bound=TRASH, needs_odradek=True),
    Row("restore HOME/saved --prefix copy-", TRANSFER),
]
"""The rows, and between them the methods of `Scene` that prepare the next ones."""

ROWS = [step for step in STEPS if isinstance(step, Row)]

NOT_COUNTED = {
    "It names one item, and sends requests only about that.": (
        "topic clean",
        *("topic replay", "topic keep-local", "user create", "user alter", "token create", "token renew"),
        *("token expire", "cluster add-controller", "cluster remove-controller", "cluster unregister", "produce"),
        *("kafka-console-producer", "kafka-console-consumer", "kafka-console-share-consumer", "kafka-cluster"),
        *("/tail", "/download", "/bytes", "/replay", "/query-download", "/restore-topic", "/delete-acl"),
    ),
    "It sends one request for a list that has no topics or groups.": (
        *("token list", "fault add", "fault list", "fault remove"),
        *("kafka-delegation-tokens", "kafka-features", "kafka-metadata-quorum"),
    ),
    "It sends HTTP requests, to a schema registry or to Kafka Connect.": (
        *("schema list", "schema show", "schema register", "schema check", "schema config", "schema delete"),
        *("/schemas", "/schema", "/register-schema", "/delete-subject", "/set-compatibility"),
        *("/connectors", "/connector", "/change-connector"),
    ),
    "It runs until it is stopped, and nobody waits for it.": ("mirror run", "registry"),
    "It sends no request to a cluster.": (
        *("kafka-dump-log", "kafka-run-class", "kafka-server-start", "kafka-server-stop", "kafka-storage"),
        "/preferences",
    ),
}
"""The commands, shims and pages that have no row, by the reason."""


class Outcome(NamedTuple):
    round_trips: int
    retries: int
    failure: str
    """The beginning and the end of the command's output, if it has not done its work."""
    seconds: float


def measure(brokers: str, target: str, size: int, home: Path, is_odradek: bool = True) -> dict[str, Outcome]:
    """Run the table against an empty cluster, and return the outcome of each row by its name."""
    outcomes = {}
    with pytest.MonkeyPatch.context() as monkeypatch, ExitStack() as stack:
        monkeypatch.setattr(sys, "stdin", stack.enter_context(open(os.devnull)))
        scene, counter = Scene(brokers, target, size, home, stack), RoundTrips(monkeypatch)
        for step in STEPS:
            if not isinstance(step, Row):
                step(scene)
            elif is_odradek or not step.needs_odradek:
                outcomes[step.name] = _outcome(step, scene, counter, home / "output")
    return outcomes


def _outcome(row: Row, scene: Scene, counter: RoundTrips, output: Path) -> Outcome:
    codes = []
    began = time.monotonic()
    with output.open("w") as file, redirect_stdout(file), redirect_stderr(file):
        count = counter.of(
            lambda: codes.append(scene.run(row.act) if isinstance(row.act, str) else row.act(scene) or 0)
        )
    text = output.read_text()
    has_failed = codes[0] not in row.codes or (row.name.startswith("kafka-") and "Error:" in text)
    return Outcome(
        count,
        counter.retries,
        f"code {codes[0]}: {text[:300]} … {text[-300:]}" if has_failed else "",
        time.monotonic() - began,
    )


def problem_of(row: Row, few: Outcome, many: Outcome) -> str:
    """Say what is wrong with the outcomes of a row, or return ""."""
    allowed = few.round_trips + SLACK + (row.bound.round_trips if row.bound else 0) + PER_RETRY * many.retries
    if many.round_trips > allowed:
        return f"{few.round_trips} round trips with few items, but {many.round_trips} with many"
    return few.failure or many.failure


def measure_odradek(size: int, home: Path) -> dict[str, Outcome]:
    with pytest.MonkeyPatch.context() as monkeypatch, measuring():
        lab = ToolLab(monkeypatch, settings=SETTINGS)
        return measure(lab.brokers, lab.add_cluster(), size, home)


def main() -> None:
    outcomes = []
    for size in (FEW, MANY):
        with tempfile.TemporaryDirectory() as home:
            outcomes.append(measure_odradek(size, Path(home)))
    print(f"{FEW:5} {MANY:5} seconds")
    for row in ROWS:
        few, many = (of_size[row.name] for of_size in outcomes)
        print(f"{few.round_trips:5} {many.round_trips:5} {many.seconds:7.1f} {row.name} {problem_of(row, few, many)}")


if __name__ == "__main__":
    main()
