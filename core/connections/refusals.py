"""This module reports that the node has refused a client's request, or closed its connection for a bound.

Many responses have only an error code, and a closed connection has not even that. So the log says which client has
reached which bound, and which setting raises it. The node's notes about clients say it too, and also name the members
of groups that were turned away.
"""

from typing import Final

from odradek.core.base.client_notes import ClientEvent, ClientNotes, NoteKind
from odradek.core.base.machine import Out
from odradek.core.base.notes import CLOSED_FOR_BOUND, REFUSED_FOR_BOUND
from odradek.core.connections.session import Call, Session
from odradek.core.errors import NO_SETTING, BoundExceeded, ErrorCode, Refused
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import APIS

_MEMBER_ERRORS: Final = (
    ErrorCode.FENCED_INSTANCE_ID,
    ErrorCode.FENCED_MEMBER_EPOCH,
    ErrorCode.GROUP_MAX_SIZE_REACHED,
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL,
    ErrorCode.INVALID_REGULAR_EXPRESSION,
    ErrorCode.INVALID_SESSION_TIMEOUT,
    ErrorCode.UNRELEASED_INSTANCE_ID,
    ErrorCode.UNSUPPORTED_ASSIGNOR,
)
"""The errors that fence a member, or keep it out of its group."""

_COMMIT_ERRORS: Final = (
    ErrorCode.FENCED_INSTANCE_ID,
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.STALE_MEMBER_EPOCH,
    ErrorCode.UNKNOWN_MEMBER_ID,
)
"""The errors for a commit of a client that is no current member of the group."""

_COMMITS: Final = (ApiKey.OFFSET_COMMIT, ApiKey.TXN_OFFSET_COMMIT)


def report_refusal(notes: ClientNotes, call: Call, refused: Refused, out: Out) -> None:
    """Log the refusal of a request if a bound is its reason, and keep a note if it may explain a client's trouble."""
    if isinstance(refused, BoundExceeded):
        request = {"api": APIS[call.api_key].name, "error": refused.code.name}
        client = call.session.log_fields(call.client_id)
        out.note(
            REFUSED_FOR_BOUND, level="warning", **client, **request, bound=refused.message, setting=refused.setting
        )
    if call.api_key in _COMMITS and refused.code in _COMMIT_ERRORS:
        kind, reason = NoteKind.COMMIT_REFUSED, refused.code.name
    elif refused.code in _MEMBER_ERRORS:
        kind, reason = NoteKind.MEMBER_REFUSED, refused.code.name
    elif isinstance(refused, BoundExceeded):
        kind, reason = NoteKind.REQUEST_REFUSED, refused.setting
    else:
        return
    body = call.body
    event = ClientEvent(
        kind,
        call.identity,
        group=getattr(body, "group_id", None) or "",
        instance_id=getattr(body, "group_instance_id", None) or getattr(body, "instance_id", None) or "",
        transactional_id=getattr(body, "transactional_id", None) or "",
        reason=reason,
        message=refused.message or "",
        numbers={"api_key": call.api_key, "error_code": int(refused.code)},
    )
    notes.add(event, call.received)


def close_for_bound(session: Session, bound: str, out: Out, setting: str = NO_SETTING) -> None:
    """Close a connection, and log the bound that it has reached."""
    client = session.log_fields(session.calls[0].client_id if session.calls else None)
    out.note(CLOSED_FOR_BOUND, level="warning", **client, listener=session.listener, bound=bound, setting=setting)
    session.close(out)
