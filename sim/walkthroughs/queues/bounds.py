"""These walkthroughs send ShareFetch and ShareAcknowledge requests that are invalid, or that meet a bound."""

from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.records.build import Record
from odradek.core.security.acl import Operation, Permission, ResourceType
from odradek.core.wire.acls import AclCreation, CreateAclsRequest
from odradek.core.wire.share_offsets import DescribeShareGroupOffsetsRequest
from odradek.sim.clients.contents import filled
from odradek.sim.clients.scripted.share_session import ACCEPT, CLOSING, OPENING, RELEASE, RENEW, Acknowledgement
from odradek.sim.walkthroughs.queues.client import (
    GROUP,
    JOBS,
    LIMIT,
    NO_RECORDS,
    NOT_HELD,
    TOPIC,
    PartitionResult,
    QueueClient,
    SessionClient,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

INVALID: Final = ErrorCode.INVALID_REQUEST
SESSION_PARTITIONS_MAX: Final = 4
ACKNOWLEDGEMENTS_MAX: Final = 100_000
"""The most acknowledgement batches and acknowledge types, counted together, in one request."""
UNACQUIRED_MAX: Final = 256
"""The longest run of records that a response carries without acquiring them."""
LOCKS_GUARANTEED: Final = 16
"""The records that a partition may have in flight when `limits.shares.bytes` is used up."""

INVALID_HEADERS: Final[list[tuple[dict[str, Any], ErrorCode]]] = [
    ({"group_id": None}, INVALID),
    ({"group_id": ""}, INVALID),
    ({"group_id": "g" * 32_767}, ErrorCode.SHARE_SESSION_NOT_FOUND),
    ({"member_id": None}, INVALID),
    ({"member_id": ""}, INVALID),
    ({"member_id": "m" * 37}, INVALID),
    ({"member_id": "m" * 36}, ErrorCode.SHARE_SESSION_NOT_FOUND),
    ({"member_id": "other", "share_session_epoch": CLOSING}, ErrorCode.SHARE_SESSION_NOT_FOUND),
    ({"share_session_epoch": 99}, ErrorCode.INVALID_SHARE_SESSION_EPOCH),
    ({"share_session_epoch": -2}, ErrorCode.INVALID_SHARE_SESSION_EPOCH),
]
"""Fields with which a request of either API is refused, and its error."""
INVALID_FETCHES: Final[list[dict[str, Any]]] = [
    {"share_acquire_mode": -1},
    {"share_acquire_mode": 2},
    {"share_session_epoch": OPENING},
    *[{"is_renew_ack": True, **NO_RECORDS, field: 1} for field in NO_RECORDS],
]
"""Fields with which a ShareFetch that acknowledges records is invalid."""
INVALID_BATCHES: Final = [
    [Acknowledgement(-1, 0)],
    [Acknowledgement(1, 0)],
    [Acknowledgement(0, 1), Acknowledgement(1, 2)],
    [Acknowledgement(2, 2), Acknowledgement(0, 0)],
    [Acknowledgement(0, 1, ())],
    [Acknowledgement(0, 2, (ACCEPT, ACCEPT))],
    [Acknowledgement(0, 1, (ACCEPT, -1))],
    [Acknowledgement(0, 1, (ACCEPT, RENEW))],
    [Acknowledgement(0, 0), Acknowledgement(2, 3)],
    [Acknowledgement(0, 0, (ACCEPT,) * (ACKNOWLEDGEMENTS_MAX - 1))],
]
"""Acknowledgements that are invalid for a member that holds the offsets 0 to 2, the only ones of their partition."""


def invalid_share_requests_change_nothing(sandbox: Sandbox) -> None:
    """An invalid request gets its error at once, and keeps the session's epoch and locks. A session with too many
    partitions ends, and its refusal waits for MaxWaitMs."""
    limits = {"fetch_partitions_max": SESSION_PARTITIONS_MAX, "share_entries": 8, "share_partitions_max": 2}
    client = QueueClient(sandbox, {}, {"group.share.max.share.sessions": 2}, nodes=1, partitions=3, limits=limits)
    client.produce(JOBS, 3)
    session = SessionClient(client, "worker")
    held = session.fetch()

    def check_refused(error: ErrorCode, request: Any) -> None:
        with sandbox.takes("a refusal", 0):
            response = session.once(request, JOBS)
        sandbox.expect(f"the error for {str(request)[:300]}", ErrorCode(response.error_code), error)
        session.session_epoch -= 1

    valid = {0: [Acknowledgement(0, 2)]}
    for fields, error in INVALID_HEADERS:
        check_refused(error, session.fetch_request(valid, max_wait_ms=500, **fields))
        check_refused(error, session.acknowledge_request(valid, **fields))
    for fields in INVALID_FETCHES:
        check_refused(INVALID, session.fetch_request(valid, **fields))
    check_refused(ErrorCode.INVALID_SHARE_SESSION_EPOCH, session.acknowledge_request({}, share_session_epoch=OPENING))
    check_refused(INVALID, session.acknowledge_request({0: [Acknowledgement(0, 0, (ACCEPT,) * ACKNOWLEDGEMENTS_MAX)]}))
    # A request may have twice as many entries as a session has partitions, and its two topics count as entries.
    check_refused(INVALID, session.fetch_request({}, range(2 * SESSION_PARTITIONS_MAX - 1)))
    session.succeed(session.fetch_request({}, range(2 * SESSION_PARTITIONS_MAX - 2)), JOBS)
    for batches in INVALID_BATCHES:
        build = session.fetch_request if sandbox.happens() else session.acknowledge_request
        session.send(build({0: batches}), JOBS)
        session.expect(f"the result of {str(batches)[:200]}", {0: INVALID})
    session.send(session.acknowledge_request({1: valid[0], 9: valid[0]}), JOBS)
    session.expect("acknowledging unfetched partitions", {1: NOT_HELD, 9: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION})
    client.expect_metrics(records_in_flight=len(held), records_accepted_total=0)
    session.acknowledge(held)
    session.close()
    _check_session_bounds(client, session)
    _check_withdrawn_right(client, session)


def _check_session_bounds(client: QueueClient, session: SessionClient) -> None:
    """Fill a node that allows two sessions, two share partitions, and eight entries in all sessions. A partition of a
    session is one entry, and two if it is in use."""
    sandbox = client.sandbox
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    def check_limit_reached(sender: SessionClient, index: int) -> None:
        wait_ms = sandbox.rng.randint(100, 500)
        with sandbox.takes("the refusal of a session", wait_ms):
            request = sender.fetch_request({index: ()}, max_wait_ms=wait_ms)
            sender.refused(ErrorCode.SHARE_SESSION_LIMIT_REACHED, request, JOBS)
        sender.refused(ErrorCode.SHARE_SESSION_NOT_FOUND, sender.fetch_request({}), JOBS)

    with sandbox.takes("a fetch of one share partition too many", 0):
        session.send_fetch(0, 1, 2, 3, max_wait_ms=1000)
        session.expect("the errors of a full session", {2: ErrorCode.KAFKA_STORAGE_ERROR, 3: unknown})
    second = SessionClient(client, "second")
    second.fetch()
    second.send(second.acknowledge_request({9: [Acknowledgement(0, 0)]}), JOBS)
    second.expect("an acknowledgement that needs a ninth entry", {9: NOT_HELD})
    second.session_epoch = OPENING
    second.fetch()
    check_limit_reached(SessionClient(client, "third"), 0)
    check_limit_reached(second, 1)
    second.session_epoch = OPENING
    for _ in range(2):
        second.send_fetch(0, 1)
        second.expect("the errors of the session that has added the eighth entry", {})
    second.close()
    check_limit_reached(session, 4)
    client.expect_metrics(sessions=0, partitions=0)


def _check_withdrawn_right(client: QueueClient, session: SessionClient) -> None:
    """A session keeps its partitions when its user loses the right to the topic, but can no longer use them."""
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    client.cluster.restart(settings={"authorizer.class.name": authorizer, "allow.everyone.if.no.acl.found": "true"})
    session.close()
    held, _ = client.produce(JOBS, 2)
    session.fetch(max_records=1)
    denial = AclCreation(
        resource_type=ResourceType.TOPIC,
        resource_name=TOPIC,
        principal="User:*",
        host="*",
        operation=Operation.ALL,
        permission_type=Permission.DENY,
    )
    client.change(CreateAclsRequest(creations=(denial,)))
    denied = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    session.send(session.fetch_request({0: [Acknowledgement(held.offset, held.offset)]}), JOBS)
    client.sandbox.expect("the results without the right", session.results(), {0: PartitionResult({}, denied, denied)})
    request = filled(DescribeShareGroupOffsetsRequest, 0, group_id=GROUP, topic_name=TOPIC)
    (topic,) = client.refused(denied, request).groups[0].topics
    client.sandbox.expect(
        "the hidden id and offset", (topic.topic_id, topic.partitions[0].start_offset), (bytes(16), -1)
    )
    request.groups[0].topics = None
    client.sandbox.expect("the visible topics of the group", client.succeed(request).groups[0].topics, ())


def deliveries_stay_small(sandbox: Sandbox) -> None:
    """A response carries no long run of finished records. When `limits.shares.bytes` is used up, a partition delivers
    a few records, and more once others are finished."""
    client = QueueClient(sandbox, {LIMIT: 4}, nodes=1, partitions=2)
    session = SessionClient(client, "worker")
    near = UNACQUIRED_MAX + 1
    far = near + UNACQUIRED_MAX + 2
    end = far + UNACQUIRED_MAX + 1
    client.append(JOBS, [Record(offset, sandbox.now_ms, None, None, ()) for offset in range(end)])
    session.fetch(max_records=end)
    kinds = tuple(RELEASE if offset in (0, near, far) else ACCEPT for offset in range(end))
    session.succeed(session.acknowledge_request({0: [Acknowledgement(0, end - 1, kinds)]}), JOBS)
    client.produce(JOBS)
    for portions in ([[0, near], [far, end]], [[0, near], [far], [end]], [[0], [near], [far], [end]]):
        sandbox.expect("the acquired offsets", [list(session.fetch()) for _ in portions], portions)
        session.acknowledge((0, near, far, end), RELEASE)
    session.acknowledge(session.fetch())
    _check_last_delivery_is_alone(client, session)
    session.close()

    budget_bytes = 20_000
    client.cluster.restart(limits={"share_bytes_total": budget_bytes})
    for index in range(2):
        client.produce((TOPIC, index), 150, 1)
    held = session.fetch(share_acquire_mode=0)
    used_bytes = client.cluster.metric("odradek_limit_used", setting="limits.shares.bytes")
    sandbox.require(abs(used_bytes - budget_bytes) <= 300, f"{len(held)} locks use {used_bytes} bytes")
    other = SessionClient(client, "other")
    sandbox.expect("the records without memory", len(other.fetch(1, share_acquire_mode=0)), LOCKS_GUARANTEED)
    sandbox.expect("further records without memory", other.fetch(1), {})
    session.acknowledge(held)
    sandbox.require(len(other.fetch(1)) > LOCKS_GUARANTEED, "finished records free no memory")


def _check_last_delivery_is_alone(client: QueueClient, session: SessionClient) -> None:
    """With a limit of four deliveries, let the second record of a batch reach its last one before the first does."""
    first, second, *others = [record.offset for record in client.produce(JOBS, 4)]
    session.acknowledge(session.fetch(), RELEASE)
    session.fetch()
    session.acknowledge(others)
    session.acknowledge([second], RELEASE)
    session.acknowledge([first, *session.fetch()], RELEASE)
    client.sandbox.expect("the delivery counts", [session.fetch(), session.fetch()], [{first: 3}, {second: 4}])
    session.acknowledge([first, second])
