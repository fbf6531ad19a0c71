"""This module gives a scenario (a story) its seeded choices, names of its own, and requests that go to both nodes.

It also lists the requests that change a node.
Invariant: a story sees only Kafka's responses and ids, and ends when the nodes no longer have the same state.
"""

import random
import uuid
from collections import Counter

from odradek.core.wire.registry import NAMES
from tests.jvm.twin.comparison import Comparison
from tests.jvm.twin.messages import OK, error_codes

PREFIX = "twin-"

DECIDED = {
    *("CreateTopics", "DeleteTopics", "CreatePartitions", "AlterConfigs", "IncrementalAlterConfigs", "CreateAcls"),
    *("DeleteAcls", "AlterClientQuotas", "AlterUserScramCredentials", "AlterPartitionReassignments"),
    "ElectLeaders",
}
"""The controller answers these before the broker has applied them."""

READING = (
    "Describe",
    "List",
    "Fetch",
    "Metadata",
    "OffsetFetch",
    "OffsetForLeaderEpoch",
    "Find",
    "ApiVersions",
    "Read",
)
"""How the names of the APIs begin that change nothing."""

DEADLINE_MS_MIN = 2_000
"""The shortest `max_wait_ms` for which the time of a response is compared. A busy machine would blur a shorter one."""

TIMER_SLACK_MS = 50


class Diverged(Exception):
    """One node has accepted a change that the other has refused."""


class Twin:
    """One run of a story.  `show` gets every request and its answers as text."""

    def __init__(self, kafka, odradek, seed, emulates, show=None):
        self.sides = kafka, odradek
        self.emulates = emulates
        self.random = random.Random(seed)
        self.prefix = f"{PREFIX}{uuid.uuid4().hex[:8]}-"
        self.differences = {}
        """The first request with each difference, by the line `Api[label] field: Kafka's -> Odradek's`."""
        self.asked = Counter()
        """By API and version."""
        self.parked = {}
        self._remarks = {}
        self._versions = random.Random(seed)  # Apart, so that a new version does not change the story.
        self._comparison = Comparison(self.prefix, odradek.ids)
        self._topic_ids = {}
        self._show = show

    # Choices

    def pick(self, *choices):
        return self.random.choice(choices)

    def chance(self, probability):
        return self.random.random() < probability

    def mistake(self, probability, **kinds):
        """The name of one of the `kinds`, as a label, and the fields that it changes; or nothing."""
        return self.pick(*kinds.items()) if self.chance(probability) else ("", {})

    def version(self, api, lowest=0, highest=99):
        """A version that both nodes serve; mostly the lowest or the highest."""
        row = NAMES[api]
        ranges = [(lowest, highest), (row.lowest, row.highest)]
        ranges += [side.versions[row.key] for side in self.sides if row.key in side.versions]
        low, high = max(first for first, _ in ranges), min(last for _, last in ranges)
        return self._versions.choice((low, low, high, high, self._versions.randint(low, high)))

    # Requests

    def request(self, api, label="", version=None, **values):
        """Send a request to both nodes, and return Kafka's answer.  `label` names what is special about it.

        If the request may wait, the field `response` of the answers says whether they came at once or at the deadline.
        """
        version = self.version(api) if version is None else version
        answers = [side.request(api, version, **values) for side in self.sides]
        if (max_wait_ms := values.get("max_wait_ms", 0)) >= DEADLINE_MS_MIN:
            for side, answer in zip(self.sides, answers, strict=True):
                has_waited = side.last_wait_ms >= max_wait_ms - TIMER_SLACK_MS
                answer["response"] = "at its deadline" if has_waited else "at once"
        if api in DECIDED and not values.get("validate_only") and OK in error_codes(answers):
            self.catch_up()
        return self._compare(api, label, version, values, *answers)

    def park(self, connection, api, label, version, then, **values):
        """Send a request that may wait, on a connection of its own.  `collect` calls `then` with its answer."""
        for side in self.sides:
            side.send(api, version, values, connection)
        self.parked[connection] = (api, label, version, values, then)
        if not self.sides[0].has_answered(connection, 0.2):
            self.sides[1].has_answered(connection, 0.05)
        self.collect()

    def collect(self):
        """Compare the answers to the parked requests that at least one node has answered."""
        while ready := [
            parked for parked in self.parked if any(side.has_answered(parked, 0.01) for side in self.sides)
        ]:
            api, label, version, values, then = self.parked.pop(ready[0])
            answers = [
                side.receive(api, version, ready[0]) if side.has_answered(ready[0], 3) else {"connection": "waits"}
                for side in self.sides
            ]
            then(self._compare(api, label, version, values, *answers))

    def remark(self, api, word):
        """End the labels of this API with a word from now on: something has happened that can explain a difference."""
        self._remarks[api] = word

    def catch_up(self):
        for side in self.sides:
            side.catch_up()

    def _compare(self, api, label, version, values, kafka, odradek):
        self.asked[api, version] += 1
        label = " ".join(filter(None, (label, self._remarks.get(api))))
        found = self._comparison.differences(values, kafka, odradek)
        for line in found:
            request = f"v{version} {values}".replace(self.prefix, "")[:400]
            self.differences.setdefault(f"{api}[{label}] {line}".replace(self.prefix, ""), request)
        if self._show:
            self._show(f"{api}[{label}] v{version} {values}")
            self._show(f"    Kafka   {kafka}")
            self._show(f"    Odradek {odradek if found else 'the same'}")

        changes = not api.startswith(READING) and not values.get("validate_only")
        if changes and error_codes(kafka).count(OK) != error_codes(odradek).count(OK):
            raise Diverged
        if "connection" in kafka | odradek or any(line.startswith("leader:") for line in found):
            raise Diverged
        return kafka

    # Topics

    def name(self, *choices):
        """One of these names, made unique to this run."""
        return self.prefix + self.pick(*choices)

    def create(self, name, partitions=2, **settings):
        """Create the topic `self.name(name)`.  Kafka's fetches end with a segment, so it has only one."""
        settings = {"segment_ms": 2**62, "retention_ms": -1} | settings
        configs = [{"name": key.replace("_", "."), "value": str(value)} for key, value in settings.items()]
        topic = {"name": self.prefix + name, "num_partitions": partitions, "replication_factor": 1, "configs": configs}
        self.learn_ids(self.request("CreateTopics", version=7, topics=[topic]))

    def create_again(self, name):
        """Delete a topic and create it anew, when the coordinators have dropped its offsets."""
        self.request("DeleteTopics", version=5, topic_names=[self.prefix + name], timeout_ms=30_000)
        self.catch_up()
        self.create(name)
        if not self.emulates:
            for side in self.sides:
                side.count_epochs_from_now(self.prefix + name)
                side.delete_offsets(self.prefix, self.prefix + name)

    def learn_ids(self, answer):
        for topic in answer["topics"]:
            if topic["error_code"] == OK and any(topic.get("topic_id", b"")):
                self._topic_ids[topic["name"]] = topic["topic_id"]

    def about(self, topic):
        """The fields that name a topic, in any message and version."""
        topic_id = self._topic_ids.get(topic, b"no such topic id")
        return {"name": topic, "topic": topic, "topic_name": topic, "topic_id": topic_id}

    def place(self, mistakes=0.12):
        """A label, a topic and a partition: of the topics `a` and `b`, or one that does not exist."""
        label, wrong = self.mistake(
            mistakes,
            absent_topic={"topic": self.name("absent")},
            absent_partition={"partition": 9},
            negative_partition={"partition": -1},
        )
        return label, wrong.get("topic", self.name("a", "a", "b")), wrong.get("partition", self.pick(0, 0, 1))
