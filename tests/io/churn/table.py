"""The table of the commands, shims and pages that cover topics or groups which their user has not named."""

from collections.abc import Callable
from typing import NamedTuple

from tests.io.churn.scene import KEPT, STAYING, Change, Scene

OF_TOPIC = (Change.DELETED, Change.CREATED_AGAIN)
OF_GROUP = (Change.GROUP_DELETED,)


class Row(NamedTuple):
    """`act` is a line for `Scene.run`, or a method of `Scene` that stands for the command `covers`."""

    act: str | Callable[[Scene], tuple[int, str]]
    changes: tuple[Change, ...] = OF_TOPIC
    shows: str = KEPT
    """A text of the output which shows that the rest of the work was done."""
    prepare: Callable[[Scene], None] | None = None
    unreported: tuple[str, ...] = ()
    """The requests before which a change need not be reported, because the result is right for the time before it, or
    for the time after it. Each is the name of a class, "first", "last", or "*" for all requests."""
    covers: str = ""

    @property
    def name(self) -> str:
        return self.act if isinstance(self.act, str) else f"{self.covers}: one reading"


FIRST_LOOK = ("first",)
"""The first request about the topic is its listing, so a topic that was created again before that is just new."""
OFFSETS = ("OffsetFetchRequest",)
"""The group had been described, and is shown without offsets."""
AFTER_THE_READING = (
    "DescribeNodeStateRequest",
    "FindCoordinatorRequest",
    "DescribeGroupHistoryRequest",
    "ConsumerGroupDescribeRequest",
    "last",
)
GROUP_TOOL = "kafka-consumer-groups"
RESET_ALL = "--reset-offsets --all-groups --all-topics --to-earliest"
VERIFY = "mirror verify --from SOURCE --exclude-group *"

ROWS = [
    Row("backup NEW", shows="Saved", prepare=Scene.write_record),
    Row("cluster health --ignore quorum-at-risk", shows="HEALTHY"),
    Row("cluster check"),
    Row("cluster check --json", OF_GROUP, unreported=OFFSETS),
    Row("topic describe"),
    Row("topic size"),
    Row("txn describe-producers", shows="PRODUCER-ID"),
    Row("txn find-hanging", shows="No transaction hangs"),
    Row("kafka-transactions find-hanging --broker-id 1", shows="ProducerId"),
    Row("kafka-topics --describe"),
    Row("kafka-configs --describe --entity-type topics"),
    Row("kafka-get-offsets"),
    Row("kafka-topics --alter --topic t-c.* --partitions 5", shows=""),
    Row("kafka-topics --delete --topic t-c.*", shows="", unreported=("DeleteTopicsRequest",)),
    Row("apply --export"),
    Row("apply HOME/kept.yaml --prune --allow-topic-deletion --execute", shows="", unreported=("DeleteTopicsRequest",)),
    Row(f"group describe {STAYING}", unreported=FIRST_LOOK),
    Row(f"group reset-offsets {STAYING} --all-topics --to earliest --execute", unreported=FIRST_LOOK),
    Row("group list --status --watch 0.01", OF_GROUP, shows=STAYING, unreported=(*OFFSETS, *AFTER_THE_READING)),
    Row(f"{GROUP_TOOL} --describe --all-groups", OF_GROUP, unreported=OFFSETS),
    Row(f"{GROUP_TOOL} {RESET_ALL} --dry-run", unreported=FIRST_LOOK),
    Row(f"{GROUP_TOOL} {RESET_ALL} --execute", OF_GROUP, unreported=(*OFFSETS, "OffsetCommitRequest")),
    Row(f"{GROUP_TOOL} --delete --all-groups", OF_GROUP, shows="was successful"),
    Row("kafka-share-groups --delete --all-groups", (Change.QUEUE_DELETED,), "", Scene.create_queue),
    Row(VERIFY, (*OF_TOPIC, Change.COPY_DELETED), "no difference", Scene.copy_topics, unreported=("last",)),
    Row("cluster rebalance --sample 0 --execute --throttle 1GB", shows="partitions done", unreported=FIRST_LOOK),
    # A reading is replaced by the next one within seconds. Most pages show the console's last reading.
    Row(Scene.read_as_lag_monitor, (*OF_TOPIC, *OF_GROUP), unreported=("*",), covers="lag"),
    Row(Scene.read_as_console, (*OF_TOPIC, *OF_GROUP), unreported=("*",), covers="console"),
    Row("/check", prepare=Scene.refresh_console),
    Row(f"/reset-offsets?group={STAYING}&to=start", prepare=Scene.refresh_console, unreported=FIRST_LOOK),
]

WITHOUT_ROW = {
    "It shows or changes what the cluster lists at one time, and sends no request about the listed items.": (
        *("topic list", "partition list", "partition losses", "partition elect", "broker list", "cluster describe"),
        *("mirror status", "txn list", "trash list", "trash empty", "kafka-log-dirs", "kafka-groups"),
        *("kafka-leader-election", "broker connections", "/connections", "/transactions", "/trash"),
    ),
    "It shows the console's last reading, or its last examination of health.": (
        *("/", "/cluster", "/broker", "/topics", "/groups", "/mirrors"),
        *("/metrics", "/health/metrics", "/v3/kafka/local/consumer"),
    ),
    "It works on topics or groups that its user names.": (
        *("topic create", "topic alter", "topic delete", "topic delete-records", "trash restore", "restore"),
        *("group explain", "group alter", "group delete", "consume", "sql", "export", "partition reassign"),
        *("kafka-delete-records", "kafka-reassign-partitions", "/create-topic", "/settings", "/add-partitions"),
        *("/purge-topic", "/delete-topic", "/produce", "/change-setting", "/delete-group", "/messages", "/message"),
        *("/query", "/group", "/partitions", "/consumers", "erase"),
    ),
    "It works on neither topics nor groups.": (
        *("broker describe", "broker alter", "version", "cluster upgrade", "acl add", "acl list", "acl remove"),
        *("user list", "user delete", "quota list", "quota set", "quota remove", "txn describe", "txn abort"),
        *("kafka-broker-api-versions", "kafka-client-metrics", "kafka-acls", "/users", "/create-user", "/delete-user"),
        *("/acls", "/create-acl", "/quotas"),
    ),
    "It needs a Streams application. Its loop over the groups is that of the other two tools.": (
        "kafka-streams-groups",
    ),
    "It can run only once. `test_promotion.py` of the core deletes a topic meanwhile.": ("mirror promote",),
}
"""The commands, shims and pages from the table of round trips that have no row here, by the reason."""
