"""What format 6 added to the stored data: the values that `odradek apply` remembers, a subscription to client metrics,
and the progress of a replay of dead letters.  The nodes store the table of the topics in their trash by themselves.

The nodes need `contents_5.config`.
"""

import subprocess
import sys

from confluent_kafka import Producer

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import read_commits
from tests.released import contents_5
from tests.released.contents import ANSWER_S, Found
from tests.released.contents_2 import command

DECLARED, LETTERS, RETRIED, REPLAY_GROUP = "declared", "letters", "retried", "replayed"
REMEMBERED_RETENTION = "30d"
CHANGES_ARE_PLANNED = 3
"""The exit code of a preview of `odradek apply` that has found something to change."""


def apply(servers: str, retention: str, *options: str) -> int:
    """Apply a file with this retention of the topic `DECLARED`, and return the exit code."""
    declaration = (
        f"topics: [{{name: {DECLARED}, config: {{retention.ms: {retention}}}}}]\n"
        "client_metrics: [{name: shop, config: {metrics: shop.}}]\n"
    )
    words = [sys.executable, "-P", "-m", "odradek.io.main", "apply", "-", "--allow-if-changed", *options, "-b", servers]
    return subprocess.run(words, input=declaration, text=True, check=False, timeout=4 * ANSWER_S).returncode


def fill(servers: str, replicas: int) -> None:
    """Store something of every kind."""
    contents_5.fill(servers, replicas)
    assert apply(servers, REMEMBERED_RETENTION, "--execute") == 0
    command(servers, "topic", "alter", DECLARED, "-c", "retention.ms=90d")
    for topic in (LETTERS, RETRIED):
        command(servers, "topic", "create", topic, "-r", str(replicas), "-c", "retention.ms=-1")
    producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
    for number in range(5):
        producer.produce(LETTERS, f"letter {number}", headers={"__streams.errors.topic": RETRIED})
    assert producer.flush(ANSWER_S) == 0
    command(servers, "topic", "replay", LETTERS, "--until", "3", "--group", REPLAY_GROUP, "--execute")


def found(servers: str) -> Found:
    """Return all that can be read.  The remembered retention shows in two ways: applying it again leaves the longer
    retention that `fill` has set by hand, and a declaration that differs from it may shorten the retention."""
    apply(servers, REMEMBERED_RETENTION, "--execute")
    result = contents_5.found(servers)
    result["a changed retention is planned"] = apply(servers, "20d") == CHANGES_ARE_PLANNED
    result["a subscription to client metrics"] = "shop." in command(servers, "apply", "--export")
    # confluent-kafka expects metadata to end in a NUL, as its own does. Otherwise it reads on beyond the end.
    with Client(servers) as client:
        position = read_commits(client, REPLAY_GROUP)[TopicPartition(LETTERS, 0)]
    result["replayed"] = [position.offset, position.metadata]
    return result
