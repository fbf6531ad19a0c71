"""This module is the handler of Fetch. It opens the fetch session of a consumer or a follower, and serves the request
on the general path (`general.py`).

It also prepares a fast path for the next fetches of the connection, where one fits. Most of those then do not arrive
here, because `dispatch.py` offers them to that path before it decodes them.

Invariant: only a registered broker can move a high watermark (CVE-2018-1288).  A request with any other replica id is
rejected.
"""

from __future__ import annotations

from odradek.core.base.machine import Out
from odradek.core.connections.fetch_sessions import FetchSession, SessionOwner, is_sessionless
from odradek.core.connections.last_fetch import LastFetch
from odradek.core.connections.refusals import report_refusal
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker
from odradek.core.replica.leadership import is_confirmation_request
from odradek.core.requests.fetch.consumer_tail import ConsumerTailFetch
from odradek.core.requests.fetch.follower_tail import FollowerTailFetch
from odradek.core.requests.fetch.general import NO_RECORDS, FetchCall
from odradek.core.requests.fetch.replica_view import FETCH_FOLLOWER, ReplicaView, report_fetch_offsets
from odradek.core.requests.fetch.tail import needs_tail_fetch
from odradek.core.requests.fetch.views import ANY_REPLICA_VIEW, view_of
from odradek.core.types import NodeId, Now
from odradek.core.wire.fetch import FetchableTopicResponse, FetchRequest, FetchResponse, PartitionData


def serve(broker: Broker, call: Call[FetchRequest], now: Now, out: Out) -> None:
    """Handle a Fetch request (key 1), of a client or of a replica."""
    body = call.body
    state = body.replica_state
    node = body.replica_id if state is None else state.replica_id
    if node < 0:
        _serve_consumer(broker, call, now, out)
    elif node == broker.config.node_id or node not in broker.metadata.image.brokers:
        _refuse(broker, call, out)
    else:
        epoch = -1 if state is None else state.replica_epoch
        _serve_follower(broker, call, ReplicaView(NodeId(node), epoch, now.mono), now, out)


def _serve_consumer(broker: Broker, call: Call[FetchRequest], now: Now, out: Out) -> None:
    """Serve a consumer on the general path, and prepare the fast path for the next ones."""
    existing = broker.metadata.image.partition_count
    last_fetch = call.session.last_fetch or LastFetch()
    if call.body.forgotten_topics_data:
        last_fetch.keep_forgotten(call.body, broker.fetch_sessions)
    try:
        session, incremental = broker.fetch_sessions.open(call.body, call.version >= 13, now.mono, existing=existing)
    except Refused as refused:
        report_refusal(broker.client_notes, call, refused, out)
        broker.reply(call, FetchResponse(error_code=refused.code, session_id=0), out)
        return
    if not is_confirmation_request(call.body):  # The fast path would give the next ones the rules of a client.
        _prepare_sessionless(broker, call)
        last_fetch.record(session, now.mono)
        call.session.last_fetch = last_fetch
    view = view_of(broker, call)
    if incremental and view is ANY_REPLICA_VIEW and needs_tail_fetch(call, session):
        ConsumerTailFetch(broker, call, session).attach()
    FetchCall(broker, call, session, incremental, view).serve(now, out)


def _prepare_sessionless(broker: Broker, call: Call[FetchRequest]) -> None:
    """Give the connection a `SessionlessFetch` if this fetch has no session, and drop one of another version."""
    known = call.session.sessionless_fetch
    if known is not None and not known.is_busy and known.call.version != call.version:
        known.detach()
    if call.session.sessionless_fetch is None and is_sessionless(call.body) and not call.session.closing:
        from odradek.core.requests.fetch import sessionless  # noqa: PLC0415 - start-up time

        sessionless.prepare(broker, call)


def _serve_follower(broker: Broker, call: Call[FetchRequest], view: ReplicaView, now: Now, out: Out) -> None:
    _count(broker, call)
    replica_counts = broker.metadata.image.replica_counts
    owner = SessionOwner(view.node, replica_counts.get(view.node, 0), sum(replica_counts.values()))
    try:
        session, incremental = broker.replica_sessions.open(call.body, call.version >= 13, now.mono, owner)
    except Refused as refused:
        broker.reply(call, FetchResponse(error_code=refused.code, session_id=0), out)
        return
    if needs_tail_fetch(call, session):
        FollowerTailFetch(broker, call, session, view).attach()
    for waiting in list(session.waiting) if session.waiting else ():
        waiting.supersede(out)
    _resend_high_watermarks(session, call.body)
    if report_fetch_offsets(broker, call.session, session, view, now, out):
        FetchCall(broker, call, session, incremental, view).begin(now, out)


def _count(broker: Broker, call: Call[FetchRequest]) -> None:
    """Count and time this fetch as one of a replica, which the metrics keep apart from those of clients."""
    counts = broker.replica_fetches
    counts[call.version] = counts.get(call.version, 0) + 1
    if call.session.timed is not None and call.session.timed.call is call:
        call.session.timed.name = FETCH_FOLLOWER


def _resend_high_watermarks(session: FetchSession, body: FetchRequest) -> None:
    """Make the session send the high watermark again for each partition that the request names. After an election the
    fetching broker has a new follower object, which has not received it."""
    for topic in body.topics:
        for partition in topic.partitions:
            session.cached[topic.topic, topic.topic_id, partition.partition].high_watermark = -1


def _refuse(broker: Broker, call: Call[FetchRequest], out: Out) -> None:
    """Respond with CLUSTER_AUTHORIZATION_FAILED to a fetch whose replica id is not that of another broker."""
    out.note("fetch as a replica refused", conn=call.session.conn)
    code = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    body = call.body
    responses = tuple(
        FetchableTopicResponse(
            topic=topic.topic,
            topic_id=topic.topic_id,
            partitions=tuple(
                PartitionData(
                    partition_index=partition.partition, error_code=code, high_watermark=-1, records=NO_RECORDS
                )
                for partition in topic.partitions
            ),
        )
        for topic in body.topics
    )
    broker.reply(call, FetchResponse(error_code=code if call.version >= 7 else 0, responses=responses), out)
