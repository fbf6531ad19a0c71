"""One transactional producer writes records and offsets, by the old protocol (`tv1`) or that of KIP-890 (`tv2`)."""

from collections import Counter

from tests.jvm.twin.messages import OK, Batch
from tests.jvm.twin.stories.logs import produce, read, some_records
from tests.jvm.twin.stories.offsets import fetch_offsets
from tests.jvm.twin.story import story

FIRST_OF_TV2 = {"Produce": 12, "EndTxn": 5, "TxnOffsetCommit": 5}


@story(seeds=12)
def transactions(t):
    t.create("a")
    t.create("b")
    producer = Producer(t, is_tv2=t.chance(0.5))
    for _ in range(50 if producer.identity else 0):
        if t.chance(0.02):
            t.create_again("a")
        producer.step()


def for_old_versions(values):
    """The fields of AddPartitionsToTxn as clients send it."""
    return {f"v3_and_below_{name}": value for name, value in values.items()}


class Producer:
    """`me` is what it sends about itself, with the mistake of the step."""

    def __init__(self, t, is_tv2):
        self.t, self.is_tv2 = t, is_tv2
        self.name, self.group = t.name("x"), t.name("g")
        self.identity, self.sequences = {}, Counter()
        self.follow(t.request("InitProducerId", transactional_id=self.name, transaction_timeout_ms=600_000))

    def follow(self, answer):
        """Wait for the markers of a transaction that has ended, and take the new epoch."""
        for side in self.t.sides:
            side.wait_for(
                lambda shown: "Prepare" not in str(shown), "DescribeTransactions", 0, transactional_ids=[self.name]
            )
        if answer["error_code"] == OK and answer.get("producer_id", -1) >= 0:
            self.identity = {"transactional_id": self.name} | {
                key: answer[key] for key in ("producer_id", "producer_epoch")
            }
            self.sequences.clear()

    def step(self):
        t, epoch = self.t, self.identity["producer_epoch"]
        mistake, wrong = t.mistake(
            0.12,
            old_epoch={"producer_epoch": max(0, epoch - 1)},
            newer_epoch={"producer_epoch": epoch + 3},
            other_producer={"producer_id": 987_654_321},
            absent_id={"transactional_id": t.name("y")},
        )
        step = t.pick(*[self.write] * 3, *[self.end, self.read] * 2, self.commit_offset, self.restart, self.describe)
        step(mistake, self.identity | wrong)

    def label(self, *words):
        return " ".join(filter(None, [f"tv{1 + self.is_tv2}", *words]))

    def version(self, api):
        first = FIRST_OF_TV2[api]
        return self.t.version(api, first) if self.is_tv2 else self.t.version(api, 0, first - 1)

    def write(self, mistake, me):
        t = self.t
        where, topic, partition = t.place(0 if mistake else 0.06)
        if not self.is_tv2 and t.chance(0.85):
            values = for_old_versions(me | {"topics": [{"name": topic, "partitions": [partition]}]})
            t.request("AddPartitionsToTxn", self.label(mistake, where), t.version("AddPartitionsToTxn", 0, 3), **values)
        sequence = self.sequences[topic, partition]
        outside = bool(sequence) and not mistake and t.chance(0.1)
        header = {key: me[key] for key in ("producer_id", "producer_epoch")}
        batch = Batch(some_records(t), header | {"transactional": not outside, "base_sequence": sequence})
        label = self.label(mistake, where, "outside" * outside)
        if produce(t, label, topic, partition, batch, self.version("Produce"), transactional_id=me["transactional_id"]):
            self.sequences[topic, partition] += len(batch.records)
            t.remark("ListOffsets", "in_transaction")

    def commit_offset(self, mistake, me):
        t = self.t
        where, topic, partition = t.place(0 if mistake or self.is_tv2 else 0.06)
        if not self.is_tv2 and t.chance(0.85):
            t.request("AddOffsetsToTxn", self.label(mistake), group_id=self.group, **me)
        entry = {
            "partition_index": partition,
            "committed_offset": t.pick(1, 2),
            "committed_metadata": t.pick("m", None),
        }
        values = me | {"group_id": self.group, "topics": [t.about(topic) | {"partitions": [entry]}]}
        t.request("TxnOffsetCommit", self.label(mistake, where), self.version("TxnOffsetCommit"), **values)
        fetch_offsets(t, self.group)

    def end(self, mistake, me):
        committed = self.t.chance(0.6)
        self.follow(self.t.request("EndTxn", self.label(mistake), self.version("EndTxn"), committed=committed, **me))

    def restart(self, mistake, me):
        if mistake == "newer_epoch":
            return  # Kafka aborts the open transaction before it refuses that.
        other, wrong = self.t.mistake(
            0 if mistake else 0.3,
            long_timeout={"transaction_timeout_ms": 10**9},
            no_timeout={"transaction_timeout_ms": 0},
            empty_id={"transactional_id": ""},
        )
        resumes = self.t.chance(0.4) and mistake != "absent_id"
        values = (me if resumes else {"transactional_id": self.name}) | {"transaction_timeout_ms": 600_000} | wrong
        self.follow(self.t.request("InitProducerId", self.label(other, (mistake or "resume") * resumes), **values))

    def read(self, mistake, me):
        read(self.t)

    def describe(self, mistake, me):
        t = self.t
        t.request("DescribeTransactions", transactional_ids=[t.pick(self.name, self.name, t.name("y"), "")])
        label, narrowed = t.mistake(
            0.6,
            state={"state_filters": [t.pick("Ongoing", "Empty", "CompleteCommit", "ongoing", "Dead")]},
            producer={"producer_id_filters": [self.identity["producer_id"]]},
            duration={"duration_filter": 10**7},
            pattern={"transactional_id_pattern": t.pick(".*-x", "x", "", "(", r".*\b(?P<name>[[:alpha:]])", r"(.)\1")},
        )
        t.request("ListTransactions", label, **narrowed)
        fetch_offsets(t, self.group)


@story(seeds=2)
def forced_abort(t):
    """What `kafka-transactions abort` sends."""
    t.create("a")
    t.create("b")
    producer = Producer(t, is_tv2=False)
    for _ in range(4):
        producer.write("", producer.identity)
    for _ in range(3):
        label, topic, partition = t.place(0.3)
        marker = producer.identity | {"topics": [{"name": topic, "partition_indexes": [partition]}]}
        t.request("WriteTxnMarkers", label, markers=[marker | {"transaction_result": False, "coordinator_epoch": 0}])
        t.request("DescribeProducers", label, **marker)
        read(t)
