"""These walkthroughs check which records a share fetch leaves out, and what becomes of dead letters whose topic or
group changes (`docs/using/queues.md`)."""

from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import parse
from odradek.core.records.build import build
from odradek.sim.clients.scripted.share_session import REJECT, RELEASE, Acknowledgement
from odradek.sim.walkthroughs.client import OpenTransaction
from odradek.sim.walkthroughs.mirror.batches import FOREIGN_PRODUCER, PlacedTopic, marker_at
from odradek.sim.walkthroughs.queues.client import GROUP, JOBS, LIMIT, TOPIC, QueueClient, SessionClient, offsets_reset
from odradek.sim.walkthroughs.queues.letters import BY_CLIENT, COPY, LETTERS, NAME, Letter, LetterReader
from odradek.sim.walkthroughs.queues.retries import described_waits
from odradek.sim.walkthroughs.queues.stored_state import DELETE, WRITE, state_request
from odradek.sim.walkthroughs.sandbox import Sandbox

ISOLATION: Final = "share.isolation.level"
BACKOFF: Final = "share.retry.backoff.ms"


def _check_open_transaction(client: QueueClient, session: SessionClient) -> None:
    """Records of an open transaction that were released are withheld after a change to `read_committed`."""
    transaction = OpenTransaction(client, JOBS)
    session.acknowledge(session.fetch(), RELEASE)
    client.configure_group({ISOLATION: "read_committed"})
    client.sandbox.expect("the records of an open transaction", session.fetch(), {})
    transaction.end(commit=False)
    client.sandbox.expect("the records of an aborted transaction", session.fetch(), {})
    _await_no_lag(client)


def _check_deleted_records(client: QueueClient, session: SessionClient) -> None:
    """The stored start offset passes deleted records, although no acknowledgement follows."""
    (record,) = client.produce(JOBS)
    client.delete_records(JOBS, record.offset + 1)
    client.sandbox.expect("the deleted records", session.fetch(), {})
    _await_no_lag(client)


def _await_no_lag(client: QueueClient) -> None:
    finished = (client.offset(JOBS), 0)
    client.sandbox.eventually("START-OFFSET and LAG", lambda: client.share_position(GROUP, JOBS), finished, 500)


def _check_distant_retry(client: QueueClient, session: SessionClient) -> None:
    """A response does not carry hundreds of finished records to join a retry with a new record."""
    (retried,) = client.produce(JOBS)
    client.produce(JOBS, 257, 1)
    session.acknowledge(list(session.fetch())[1:])
    session.acknowledge([retried.offset], RELEASE)
    (new,) = client.produce(JOBS)
    for record in (retried, new):
        acquired = session.fetch()
        client.sandbox.expect("the records in the response", session.received, {0: [record.offset]})
        session.acknowledge(acquired)


def _check_paused_neighbour(client: QueueClient, session: SessionClient) -> None:
    """A paused record takes no place in the half of a failing batch that is delivered."""
    client.configure_group({LIMIT: 4})
    first, paused, third, fourth = [record.offset for record in client.produce(JOBS, 4)]
    session.acknowledge(session.fetch(), RELEASE)
    session.fetch()
    session.acknowledge([first, third, fourth], RELEASE)
    client.configure_group({BACKOFF: 500})
    session.acknowledge([paused], RELEASE)
    for offsets in ([first, third], [fourth], [paused]):
        client.sandbox.expect("a portion of a failing batch", list(session.fetch(max_wait_ms=2000)), offsets)
        session.acknowledge(offsets)
    client.configure_group({BACKOFF: 0})


def _check_foreign_progress(client: QueueClient, session: SessionClient) -> None:
    """A leader that finds a higher start offset at the share coordinator does not deliver the records before it."""
    last = client.produce(JOBS, 3)[-1]
    client.succeed(state_request(client, WRITE, state_epoch=-1, leader_epoch=-1, start_offset=last.offset))
    other = SessionClient(client, "other")
    client.sandbox.expect("the records after the stored start offset", other.fetch(), {last.offset: 1})
    other.acknowledge([last.offset])
    other.send(other.acknowledge_request({0: [Acknowledgement(last.offset, last.offset + 1)]}), JOBS)
    other.expect("an acknowledgement without records in flight", {0: ErrorCode.INVALID_RECORD_STATE})
    other.close()


def _check_copied_log(client: QueueClient) -> None:
    """Of one producer, only the aborted transaction is skipped, and so is an empty batch: also after a restart."""
    client.delete_topic(TOPIC)
    topic = PlacedTopic(client, TOPIC)
    records = client.new_records(9)
    for offset, commit in ((0, True), (2, False), (6, True)):
        header: dict[str, Any] = {
            "base_offset": offset,
            "producer_id": FOREIGN_PRODUCER,
            "producer_epoch": 0,
            "leader_epoch": 0,
        }
        batch = build([records[offset]], transactional=True, **header)
        topic.append([bytes(batch), marker_at(offset + 1, FOREIGN_PRODUCER, client.sandbox.now_ms, commit=commit)])
    client.succeed(offsets_reset(GROUP, {JOBS: 0}))
    client.cluster.restart()
    session = SessionClient(client, "worker")
    client.sandbox.expect("the committed records", session.fetch(), {0: 1, 6: 1})


def share_fetch_leaves_records_out(sandbox: Sandbox) -> None:
    """A fetch acquires no record that is uncommitted, paused or finished, whatever its neighbours are."""
    client = QueueClient(sandbox, {}, nodes=1, partitions=1)
    session = SessionClient(client, "worker")
    checks = [_check_deleted_records, _check_distant_retry, _check_paused_neighbour, _check_foreign_progress]
    session.fetch()
    for check in (*sandbox.rng.sample(checks, len(checks)), _check_open_transaction):
        check(client, session)
    session.close()
    _check_copied_log(client)


def letters_wait_for_their_topic(sandbox: Sandbox) -> None:
    """If the dead-letter topic cannot be created, the node logs why, and the records wait. A reset of the group cancels
    their letters."""
    of_brokers = {"errors.deadletterqueue.auto.create.topics.enable": "true"}
    client = QueueClient(sandbox, {NAME: LETTERS[0], COPY: "true"}, of_brokers, 1, partitions=1)
    client.create_topic("dlq_jobs")  # Kafka's metrics confuse this name with that of the dead-letter topic.
    records = client.produce(JOBS, 3)
    session = SessionClient(client, "rejected")  # The leader marks rejected records with this word.
    session.acknowledge(session.fetch(), REJECT)
    session.send(session.acknowledge_request({0: [Acknowledgement(0, 0)]}), JOBS)
    session.expect("the acceptance of a rejected record", {0: ErrorCode.INVALID_RECORD_STATE})
    sandbox.sleep(1000)
    (line,) = client.cluster.logged("a topic that share groups need was not created")
    sandbox.require("dlq_jobs" in line["why"], f"the logged reason is {line['why']!r}")
    sandbox.expect("the position while the letters wait", client.share_position(GROUP, JOBS), (0, 3))

    session.close()
    client.succeed(state_request(client, DELETE))
    session.send_fetch(0, max_wait_ms=600)
    session.expect("a fetch without a state", {0: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION})
    sandbox.expect("the paused records without a state", described_waits(client).paused, ())
    client.succeed(offsets_reset(GROUP, {JOBS: 1}))
    session.acknowledge(session.fetch(max_wait_ms=1000), REJECT)
    client.delete_topic("dlq_jobs")
    sandbox.eventually("the dead-letter topic exists", lambda: LETTERS[0] in client.topics())
    promised = [Letter(record.offset, 1, BY_CLIENT, record.value) for record in records[1:]]
    LetterReader(client).expect("the records after the reset", promised)
    sandbox.expect("the letters in the first batch", parse(client.fetch(LETTERS, 0).records).count, len(promised))
