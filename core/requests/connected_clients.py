"""This module reports a node's connections, and what their consumers have fetched last.

It serves DescribeNodeState about `CONNECTIONS` and about `FETCHES`. Each response is a JSON object, to which a later
release may add fields. A client is shown to those who may see the notes about it (`visible_notes.py`): its own user,
its team, and whoever may describe the cluster.

Invariant: the size of a response is bounded, and it says whether anything was left out.
"""

import json
from collections.abc import Iterator
from operator import itemgetter
from typing import Final

from odradek.core.base.client_notes import NAME_BYTES_MAX, ClientIdentity, cut
from odradek.core.connections.last_fetch import FetchedOffset, LastFetch
from odradek.core.connections.session import Session
from odradek.core.kernel.broker import Broker
from odradek.core.requests.visible_notes import NoteViewer
from odradek.core.types import MS, Instant, Now, Offset
from odradek.core.wire.node_state import DescribeNodeStateRequest

CONNECTIONS_PER_PAGE = 1000
"""If there are more, the field `next` of the response is the `first_connection` for a further request."""

PAGE_WORK: Final = 5000
"""Likewise, a page of fetches ends after the connection with which it has visited so many connections and offsets."""

_TIME: Final = itemgetter(2)


def connections(broker: Broker, sender: Session, request: DescribeNodeStateRequest, now: Now) -> bytes:
    """Return one page of the connections that clients and other nodes have opened to this node."""
    viewer = NoteViewer(broker, sender, request.groups, now)
    sessions = _sessions_from(broker, request.first_connection)
    page = sessions[:CONNECTIONS_PER_PAGE]
    listed = [
        {
            **_identity(session)._asdict(),
            "port": session.peer[1],
            "listener": session.listener,
            "software": cut(session.software[0]),
            "software_version": cut(session.software[1]),
            "age_ms": (now.mono - session.opened) // MS,
            "idle_ms": 0 if session.calls else (now.mono - session.last_seen) // MS,
            "bytes_in": session.bytes_in,
            "bytes_out": session.bytes_out,
        }
        for session in page
        if viewer.may_see_client(_identity(session))
    ]
    following = sessions[len(page)].conn if len(sessions) > len(page) else None
    return _encoded({"connections": listed, "hidden": len(page) - len(listed), "next": following})


def fetches(broker: Broker, sender: Session, request: DescribeNodeStateRequest, now: Now) -> bytes:
    """Return one page of the consumers of the requested topics, each with its offsets and their ages. The sender's own
    fetches are left out."""
    viewer = NoteViewer(broker, sender, request.groups, now)
    names = broker.topics if request.topics is None else request.topics
    topics = {name: None for name in names if name in broker.topics and viewer.may_describe_topic(name)}
    listed = []
    is_partial, following, work = False, None, 0
    for session in _sessions_from(broker, request.first_connection):
        if work >= PAGE_WORK:
            following = session.conn
            break
        work += 1
        if session.last_fetch is None or session is sender:
            continue
        offsets: dict[tuple[str, int], tuple[Offset, Instant]] = {}
        for (name, topic_id, index), offset, at in sorted(_fetched(broker, session, session.last_fetch), key=_TIME):
            work += 1
            topic = broker.topic_of(name, topic_id, not name)
            if topic is not None and topic.name in topics:
                offsets[topic.name, index] = (offset, at)
        if offsets and viewer.may_see_client(_identity(session)):
            entries = [(*partition, offset, (now.mono - at) // MS) for partition, (offset, at) in offsets.items()]
            listed.append({**_identity(session)._asdict(), "offsets": entries})
        elif offsets:
            is_partial = True
        is_partial |= session.last_fetch.is_partial
    return _encoded({"consumers": listed, "partial": is_partial, "next": following})


def _fetched(broker: Broker, session: Session, last_fetch: LastFetch) -> Iterator[FetchedOffset]:
    yield from last_fetch.offsets(broker.fetch_sessions)
    if (sessionless := session.sessionless_fetch) is not None:
        for key, offset in sessionless.positions.requested_offsets():
            yield key, offset, sessionless.call.received


def _sessions_from(broker: Broker, first: int) -> list[Session]:
    """Return the sessions of real connections in the order of their ids, from the id `first` on."""
    return [broker.sessions[conn] for conn in sorted(broker.sessions) if conn >= first]


def _identity(session: Session) -> ClientIdentity:
    """Permissions depend on the whole name of a user, so a long one is left out. So is that of a pending login."""
    is_known = session.pending_login is None and cut(session.principal, NAME_BYTES_MAX) == session.principal
    return ClientIdentity(session.principal if is_known else "", session.peer[0], session.client_id)


def _encoded(document: dict[str, object]) -> bytes:
    return json.dumps(document, separators=(",", ":")).encode()
