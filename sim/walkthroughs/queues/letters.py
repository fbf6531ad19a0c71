"""This walkthrough checks dead letters (KIP-1191) that are too many or too large for one batch."""

from typing import Final, NamedTuple

from odradek.sim.clients.scripted.share_session import ACCEPT, GAP, REJECT, RELEASE, Acknowledgement
from odradek.sim.walkthroughs.client import OpenTransaction
from odradek.sim.walkthroughs.queues.client import GROUP, JOBS, LIMIT, TOPIC, QueueClient, SessionClient
from odradek.sim.walkthroughs.sandbox import Sandbox

NAME: Final = "errors.deadletterqueue.topic.name"
ENABLE: Final = "errors.deadletterqueue.group.enable"
COPY: Final = "errors.deadletterqueue.copy.record.enable"
LETTERS: Final = ("dlq.jobs", 0)
BY_CLIENT: Final = b"Offset rejected by client."
BY_LIMIT: Final = b"Offset delivery count exceeded the threshold."
MESSAGE_BYTES: Final = 2000
"""The `max.message.bytes` of the dead-letter topic."""


class Letter(NamedTuple):
    """The parts of a dead letter that differ between the records of one partition."""

    offset: int
    deliveries: int
    message: bytes | None
    value: bytes | None


class LetterReader:
    """A consumer of the topic `LETTERS`."""

    def __init__(self, client: QueueClient) -> None:
        self.client = client
        self.position = 0

    def expect(self, what: str, promised: list[Letter]) -> None:
        """Wait until the group has finished all records, and check the letters written since the last call."""
        client = self.client
        finished = (client.offset(JOBS), 0)
        client.sandbox.eventually("START-OFFSET and LAG", lambda: client.share_position(GROUP, JOBS), finished, 2000)
        letters = []
        for record in client.read(LETTERS, self.position):
            headers = {name.decode().removeprefix("__dlq.errors."): value or b"" for name, value in record.headers}
            letters.append(
                Letter(int(headers["offset"]), int(headers["delivery.count"]), headers["message"], record.value)
            )
        client.sandbox.expect(f"the letters of {what}", sorted(letters), promised)
        self.position += len(letters)


def every_failure_gets_one_letter(sandbox: Sandbox) -> None:
    """Each failed record gets one letter with its cause, also when its worker has left or the limit is lowered.
    A letter lacks the value only if that is deleted or too large. Letters that cannot be written wait."""
    rng = sandbox.rng
    of_brokers = {"errors.deadletterqueue.auto.create.topics.enable": "true"}
    limits = {"work_per_turn": rng.choice((50, 10_000)), "recent_batches": 2}
    client = QueueClient(
        sandbox, {NAME: LETTERS[0], COPY: "true", LIMIT: 3}, of_brokers, 1, partitions=1, limits=limits
    )
    session = SessionClient(client, "worker")
    reader = LetterReader(client)

    def acquire_all() -> list[int]:
        offsets: list[int] = []
        while acquired := session.fetch():
            offsets += acquired
        return offsets

    records = client.append(JOBS, [record._replace(key=None) for record in client.new_records(205, 2)])
    transaction = OpenTransaction(client, JOBS)
    transaction.end(commit=True)
    records += transaction.records + client.append(JOBS, [client.new_records(1)[0]._replace(value=None)])
    session.acknowledge(acquire_all(), REJECT)
    session.close()
    reader.expect("a large batch", [Letter(record.offset, 1, BY_CLIENT, record.value) for record in records])

    client.configure(LETTERS[0], {"max.message.bytes": MESSAGE_BYTES})
    client.configure(TOPIC, {"segment.bytes": 10_000})
    records = []
    for value_bytes in [10, 10, *rng.sample((10, 300, 700, 700, 1200, MESSAGE_BYTES - 100, MESSAGE_BYTES + 100), 7)]:
        records += client.append(JOBS, client.new_records(4, value_bytes), compression=rng.randrange(2))
    kinds = {offset: rng.choice((ACCEPT, GAP, *[REJECT] * 8)) for offset in acquire_all()}
    log_start = records[2].offset
    kinds |= {log_start - 1: REJECT, log_start: REJECT, **{record.offset: ACCEPT for record in records[4:8]}}
    client.delete_records(JOBS, log_start)
    session.succeed(session.acknowledge_request({0: [Acknowledgement(min(kinds), max(kinds), tuple(kinds.values()))]}))
    promised = []
    for record in records:
        is_copied = record.offset >= log_start and len(record.value or b"") < MESSAGE_BYTES - 100
        if kinds[record.offset] == REJECT:
            promised.append(Letter(record.offset, 1, BY_CLIENT, record.value if is_copied else None))
    reader.expect("large and deleted records", promised)

    _check_causes(client, session, reader)


def _check_causes(client: QueueClient, session: SessionClient, reader: LetterReader) -> None:
    """Let records fail in their last delivery, and then name dead-letter topics that cannot take letters."""
    sandbox = client.sandbox
    client.configure_group({COPY: "false"})
    rejected, exhausted, retired = [record.offset for record in client.produce(JOBS, 3)]
    for _ in range(2):
        session.acknowledge(session.fetch(), RELEASE)
    for kind in (REJECT, RELEASE):
        session.acknowledge(session.fetch(), kind)
    if sandbox.happens(0.3):
        session.close()
    client.configure_group({LIMIT: 2})
    sandbox.expect("the records beyond a lowered limit", session.fetch(), {})
    causes = [(rejected, 3, BY_CLIENT), (exhausted, 3, BY_LIMIT), (retired, 2, BY_LIMIT)]
    reader.expect("last deliveries", [Letter(*cause, None) for cause in causes])

    client.create_topic("unprefixed", 1, {ENABLE: "true"})
    client.create_topic("dlq.disabled")
    client.create_topic("dlq.tiny", 1, {ENABLE: "true", "max.message.bytes": 70})
    client.configure_group({NAME: "unprefixed"})
    (waiting,) = client.produce(JOBS)
    session.acknowledge(session.fetch(), REJECT)
    logged = client.cluster.logged
    earlier = len(logged("dead letters wait"))
    for name in ("dlq.disabled", "dlq.tiny", "dlq.tiny"):
        client.configure_group({NAME: name})
        sandbox.sleep(1000)
        sandbox.expect(f"the position with {name}", client.share_position(GROUP, JOBS), (waiting.offset, 1))
    sandbox.expect("the further warnings, one for each cause", len(logged("dead letters wait")) - earlier, 2)
    client.configure_group({NAME: ""})
    reader.expect("a group that has given up its dead-letter topic", [])
    client.expect_metrics(dead_letters_total=reader.position, dead_letters_lost_total=1)
    sandbox.expect("the warnings about the creation of topics", logged("a topic that share groups need"), [])
