"""These walkthroughs check when a ShareFetch gets its response: it waits for records, for its disk, and for the share
coordinator, but for each only as long as promised."""

from collections.abc import Mapping
from typing import Final

from odradek.core.errors import ErrorCode
from odradek.core.records.build import build
from odradek.core.types import MS
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.share_offsets import DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup
from odradek.sim.clients.contents import filled
from odradek.sim.clients.scripted.requests import topic_growth
from odradek.sim.clients.scripted.share_session import CLOSING, RELEASE, RENEW, Acknowledgement
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections, errors_in
from odradek.sim.walkthroughs.members import ShareMember
from odradek.sim.walkthroughs.queues.client import (
    GROUP,
    JOBS,
    LOCK,
    NOT_HELD,
    SHARE_COORDINATOR,
    TOPIC,
    QueueClient,
    SessionClient,
    offsets_deletion,
    offsets_reset,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

UNKNOWN: Final = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
WITHHELD: Final = ErrorCode.KAFKA_STORAGE_ERROR
STORE_MS: Final = 5000
"""How long a request waits for the share coordinator or for a read of the log."""
HOLD_MS: Final = 200
"""How long a partition that waits for a read keeps the later partitions of its session from delivering."""
TRUST_MS: Final = 1000
"""Records that are older than this are read and checked before they are sent."""
WAIT_MS_MIN: Final = 10
"""How long a fetch waits even if another request is behind it."""


def share_fetch_waits_as_requested(sandbox: Sandbox) -> None:
    """A fetch waits until MinBytes are available or MaxWaitMs is over. Waiting fetches are served in their order. A
    hanging disk and a deleted topic give errors, and do not look like an empty queue. A request behind a fetch ends its
    wait for any record."""
    client = QueueClient(sandbox, {}, nodes=1, partitions=2, limits={"parked_requests": 5})
    session = SessionClient(client, "worker")
    wait_ms = sandbox.rng.randint(250, 400)
    for indexes, promised_ms in (((7,), 0), ((0, 1), wait_ms)):
        with sandbox.takes(f"a fetch that adds the partitions {indexes}", promised_ms):
            session.send_fetch(*indexes, max_wait_ms=wait_ms)
            session.expect("the errors with an unknown partition", {7: UNKNOWN})
    for min_bytes, promised_ms in ((1, WAIT_MS_MIN), (2, wait_ms)):
        with sandbox.takes(f"a fetch of {min_bytes} bytes with another request behind it", promised_ms):
            session.send_fetch(max_wait_ms=wait_ms, min_bytes=min_bytes)
            session.send(MetadataRequest(topics=()), JOBS)
            session.receive()
            session.receive()
    with sandbox.takes("a fetch of no partition", 0):
        session.succeed(session.fetch_request({}, (0, 1, 7), max_wait_ms=wait_ms), JOBS)
    batch_bytes = len(build(client.new_records(1)))
    for offset, missing_bytes in enumerate((-1, 0, 1)):
        with sandbox.takes(f"a fetch that lacks {missing_bytes} bytes", wait_ms if missing_bytes > 0 else 100):
            client.produce(JOBS)
            session.send_fetch(0, 1, max_wait_ms=wait_ms, min_bytes=2 * batch_bytes + missing_bytes)
            sandbox.sleep(100)
            client.produce((TOPIC, 1))
            session.expect("the records of both partitions", {0: [offset], 1: [offset]})
    _check_order_of_waiting_fetches(client)
    _check_lock_deadlines(client)
    _check_hanging_disk(client, session)
    _check_failing_read(client, session)
    session.send(session.fetch_request({}, (0,), max_wait_ms=10_000), JOBS)
    with sandbox.takes("a fetch whose topic is deleted", 0, 200):
        client.delete_topic(TOPIC)
        sandbox.require(errors_in(session.receive()), "the fetch of a deleted topic has no error")
    session.send_fetch(0, max_wait_ms=10_000)
    session.expect("the errors of a deleted topic", dict.fromkeys((0, 1), ErrorCode.UNKNOWN_TOPIC_ID))
    client.expect_metrics(partitions=0)


def _check_order_of_waiting_fetches(client: QueueClient) -> None:
    """Let as many fetches wait as the node allows. Two of them disconnect, and each other one gets a record."""
    sandbox = client.sandbox
    sessions = [SessionClient(client, f"waiter{number}") for number in range(6)]
    for session in sessions:
        session.fetch()
    for session in sessions:
        session.send_fetch(max_wait_ms=10_000, max_records=1)
        sandbox.sleep(10)
    with sandbox.takes("a fetch that may not wait", 0):
        sessions.pop().expect("the records of an empty queue", {})
    for _ in range(2):
        sessions.pop(sandbox.rng.randrange(len(sessions))).close()
    with sandbox.takes("serving the waiting fetches", 0):
        for session, record in zip(sessions, client.produce(JOBS) + client.produce(JOBS, 2), strict=True):
            session.expect(f"the records of {session.name}", {0: [record.offset]})
    client.expect_no_waiters()


def _check_lock_deadlines(client: QueueClient) -> None:
    """Each lock expires at its own time, also if the group's lock duration has changed in between."""
    sandbox = client.sandbox
    holder = SessionClient(client, "holder")
    expiries_ms: dict[int, int] = {}
    for lock_ms in (1500, 1000, 2000):
        client.configure_group({LOCK: lock_ms})
        client.produce(JOBS)
        expiries_ms |= dict.fromkeys(holder.fetch(), sandbox.now_ms + lock_ms)
    client.configure_group({LOCK: 30_000})
    for offset, expiry_ms in sorted(expiries_ms.items(), key=lambda entry: entry[1]):
        with sandbox.takes(f"the rest of the lock on offset {offset}", expiry_ms - sandbox.now_ms):
            sandbox.expect("the record whose lock has expired", holder.fetch(max_wait_ms=3000), {offset: 2})
    client.expect_metrics(locks_expired_total=len(expiries_ms))


def _check_failing_read(client: QueueClient, session: SessionClient) -> None:
    """A partition that cannot be read has an error, and does not keep the other partition from delivering."""
    client.produce(JOBS)
    client.sandbox.sleep(2 * TRUST_MS)
    (host,) = client.cluster.hosts.values()
    host.timed_disk.armed["read_eio"] = 1
    with client.sandbox.takes("a fetch whose read fails", 0):
        session.send_fetch(max_wait_ms=1000)
        session.expect("the errors of a failed read", {0: WITHHELD})
    (record,) = client.produce((TOPIC, 1))
    client.sandbox.expect("the records beside a damaged partition", session.fetch(1), {record.offset: 1})


def _check_hanging_disk(client: QueueClient, session: SessionClient) -> None:
    """Let the disk hang while partition 0 has a record that must be read, and partition 1 has one that need not."""
    sandbox = client.sandbox
    (old,) = client.produce(JOBS)
    sandbox.sleep(2 * TRUST_MS)
    (new,) = client.produce((TOPIC, 1))
    (host,) = client.cluster.hosts.values()
    host.timed_disk.hung_until = sandbox.world.now + (2 * STORE_MS + 1000) * MS
    with sandbox.takes("a fetch whose first partition waits for a read", HOLD_MS):
        session.send_fetch(max_wait_ms=sandbox.rng.choice((0, 100, 1000)))
        session.expect("the records beside a hanging read", {1: [new.offset]})
    with sandbox.takes("a fetch that waits for a read", STORE_MS):
        session.send_fetch(max_wait_ms=300)
        session.expect("the errors of a hanging read", {0: WITHHELD})
    with sandbox.takes("a renewal, which is not stored", 0):
        session.succeed(session.acknowledge_request({1: [Acknowledgement(0, 0, (RENEW,))]}, is_renew_ack=True), JOBS)
    with sandbox.takes("an acknowledgement that cannot be stored", STORE_MS):
        session.send(session.acknowledge_request(dict.fromkeys((0, 1), (Acknowledgement(0, 0),))), JOBS)
        session.expect("the errors of a hanging write", dict.fromkeys((0, 1), ErrorCode.REQUEST_TIMED_OUT))
    client.expect_no_waiters()
    sandbox.expect("the records after the read has ended", session.fetch(), {old.offset: 1})


def wide_sessions_deliver_everything(sandbox: Sandbox) -> None:
    """A session with more partitions than the node examines at once gets each record promptly, and does not wait for
    MinBytes. When the request that closes it has its response, all its records are available again."""
    rng = sandbox.rng
    existing = range(28)
    limits = {"work_per_turn": rng.choice((40, 60, 100))}
    client = QueueClient(sandbox, {}, nodes=1, partitions=len(existing), limits=limits)
    session = SessionClient(client, "worker")
    missing = dict.fromkeys(range(100, 290), UNKNOWN)  # They fill the first page of 200, and need no logs.
    indexes = [*missing, *existing]

    def check_deliveries(reader: SessionClient, deliveries: int) -> None:
        acquired: dict[int, Mapping[int, int]] = {}
        for _ in existing:
            reader.send_fetch(*existing)
            acquired |= {index: result.acquired for index, result in reader.results().items() if 0 in result.acquired}
            if len(acquired) == len(existing):
                break
        sandbox.expect("the delivery counts", acquired, {index: {0: deliveries} for index in existing})

    with sandbox.takes("a wide fetch without records", 300):
        session.send_fetch(*indexes, max_wait_ms=300)
        session.expect("the errors of a wide fetch", missing)
    for index in (existing[-1], existing[0]):
        session.send_fetch(max_wait_ms=3000, min_bytes=1 << 20)
        sandbox.sleep(50)
        with sandbox.takes("a wide fetch after a record has arrived", 0):
            client.produce((TOPIC, index))
            session.expect("the records of a wide fetch", {**missing, index: [0]})
        client.expect_no_waiters()
    for index in existing[1:-1]:
        client.produce((TOPIC, index))
    sandbox.sleep(2 * TRUST_MS)
    with sandbox.takes("a wide fetch of records that must be read", 0):
        session.send_fetch(max_records=1)
        results = session.results()
    sandbox.expect("the partitions that deliver", [index for index in results if results[index].acquired], [1])
    session.succeed(session.fetch_request({}, missing, max_records=0), JOBS)
    for index in existing[2:-1]:
        session.send_fetch(max_records=1)
        session.expect("the partition whose turn it is", {index: [0]})
    session.succeed(session.acknowledge_request(dict.fromkeys(existing, (Acknowledgement(0, 0, (RELEASE,)),))), JOBS)
    check_deliveries(session, 2)
    session.session_epoch = CLOSING
    session.send(session.acknowledge_request({}), JOBS)
    session.send_fetch(*existing, max_records=0)
    session.send(session.acknowledge_request(dict.fromkeys(existing, (Acknowledgement(0, 0),))), JOBS)
    for promised in ({}, {}, dict.fromkeys(existing, NOT_HELD)):
        session.expect("the results of closing, opening and acknowledging in one go", promised)
    check_deliveries(session, 3)
    _check_wide_description(client, existing)


def _check_wide_description(client: QueueClient, indexes: range) -> None:
    """Describe more share partitions at once than one request to a share coordinator has."""
    client.cluster.restart(limits={"work_per_turn": 10_000})
    kind = DescribeShareGroupOffsetsRequestGroup
    groups = [filled(kind, 0, group_id=name, topic_name=TOPIC, partitions=tuple(indexes)) for name in (*"abc", GROUP)]
    client.share_position(GROUP, JOBS)
    described = client.succeed(DescribeShareGroupOffsetsRequest(groups=tuple(groups))).groups
    lags = [shown.lag for group in described for shown in group.topics[0].partitions]
    client.sandbox.expect("the lags", lags, [-1] * 3 * len(indexes) + [1] * len(indexes))


def share_coordinator_outage_is_reported(sandbox: Sandbox) -> None:
    """While the share coordinator is down, every request that needs it gets an error after five seconds. Afterwards
    acknowledgements and deletions that had begun are completed. A broker that is not the leader names the leader."""
    client = QueueClient(
        sandbox, {}, {"min.insync.replicas": 1, "offsets.topic.replication.factor": 1}, 3, partitions=1
    )
    cluster = client.cluster
    for partition, broker in ((JOBS, 1), (GROUP_COORDINATOR, 2), (SHARE_COORDINATOR, 3)):
        client.move(partition, broker)
    client.produce(JOBS, 3)
    for group in ("emptied", "deleted", "unloaded"):
        client.succeed(offsets_reset(group, {JOBS: 1}), GROUP_COORDINATOR)
    _check_leader_is_named(client)
    holder = SessionClient(client, "holder")
    holder.fetch(max_records=2)
    client.create_topic("mails")
    newcomer = ShareMember(cluster, "mailers", "newcomer", ("mails", 1))
    sandbox.eventually("the partitions of the member", newcomer.heartbeat, {("mails", 0)})
    client.change(topic_growth("mails", 2))
    cluster.stop(cluster.leader(SHARE_COORDINATOR))
    newcomer.heartbeat()

    changes = [
        offsets_reset("new", {JOBS: 2}),
        offsets_deletion("emptied", TOPIC),
        DeleteGroupsRequest(groups_names=("deleted",)),
        filled(DescribeShareGroupOffsetsRequest, 0, group_id=GROUP, topics=None),
    ]
    admins = [Connections(cluster) for _ in changes]
    readers = [SessionClient(client, "reader"), SessionClient(client, "reader", "unloaded")]
    with sandbox.takes("a request without a share coordinator", STORE_MS, 700):
        for admin, request in zip(admins, changes, strict=True):
            admin.send(request, GROUP_COORDINATOR)
        holder.send(holder.acknowledge_request({0: [Acknowledgement(0, 1)]}), JOBS)
        for reader in readers:
            reader.send_fetch(0)
        sandbox.sleep(100)
        second_change = client.once(changes[0], GROUP_COORDINATOR)
        sandbox.expect("the error of a second change", errors_in(second_change), "COORDINATOR_LOAD_IN_PROGRESS")
        for admin, request in zip(admins, changes, strict=True):
            sandbox.expect(f"the error for {request}", errors_in(admin.receive()), "COORDINATOR_NOT_AVAILABLE")
    holder.expect("an acknowledgement without a share coordinator", {0: ErrorCode.REQUEST_TIMED_OUT})
    sandbox.sleep(700)
    for reader in readers:
        reader.expect("the first fetch without a share coordinator", {0: WITHHELD})
        with sandbox.takes("a fetch after the share coordinator has failed", 300):
            reader.send_fetch(max_wait_ms=300)
            reader.expect("a later fetch without a share coordinator", {0: WITHHELD})
    client.expect_metrics(partitions_stalled=2)
    sandbox.expect("the warnings", len(cluster.logged("share coordinator not usable")), 2)
    sandbox.expect("the partitions that have a state", newcomer.heartbeat(), {("mails", 0)})
    cluster.start()

    newcomer.join().leave()
    sandbox.expect("the position in the added partition", client.share_position("mailers", ("mails", 1)), (0, 0))
    sandbox.eventually("START-OFFSET and LAG", lambda: client.share_position(GROUP, JOBS), (2, 1))
    sandbox.expect("the records", [list(reader.fetch(max_wait_ms=3000)) for reader in readers], [[2], [1, 2]])
    client.expect_metrics(partitions_stalled=0)
    _check_deletions_are_completed(client)


def _check_deletions_are_completed(client: QueueClient) -> None:
    """Complete the deletions of the offsets of one group, and of another group, which have failed halfway."""
    sandbox = client.sandbox
    client.refused(ErrorCode.INVALID_REQUEST, offsets_reset("emptied", {JOBS: 0}), GROUP_COORDINATOR)
    ShareMember(client.cluster, "emptied", "member", JOBS).join().leave()
    sandbox.expect("the position after the deletion", client.share_position("emptied", JOBS), (-1, -1))
    client.succeed(DeleteGroupsRequest(groups_names=("deleted",)), GROUP_COORDINATOR)
    sandbox.expect("the position of a deleted group", client.share_position("deleted", JOBS), (-1, -1))
    client.cluster.stop(client.cluster.leader(JOBS))
    sandbox.expect("the position in a partition without a leader", client.share_position(GROUP, JOBS), (2, -1))
    client.cluster.start()


def _check_leader_is_named(client: QueueClient) -> None:
    """Fetch and acknowledge at the group coordinator, although broker 1 leads the partition."""
    stray = SessionClient(client, "stray")
    for request in (stray.fetch_request({0: ()}), stray.acknowledge_request({0: [Acknowledgement(0, 0)]})):
        response = stray.once(request, GROUP_COORDINATOR)
        leader_id = response.responses[0].partitions[0].current_leader.leader_id
        actual = (errors_in(response), leader_id, [endpoint.host for endpoint in response.node_endpoints])
        promised = ("NOT_LEADER_OR_FOLLOWER", 1, [client.cluster.leader(JOBS)])
        client.sandbox.expect("the error, the leader and its address", actual, promised)
