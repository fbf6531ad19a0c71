"""This module turns the events in which a member goes or is replaced into the node's notes about clients.

A group's history names members by their ids, and a busy group soon pushes an event out of it.  A note names the
member's user, host and client id, and counts how often the same has happened to that client.
"""

from typing import Final

from odradek.core.base.client_notes import ClientEvent, ClientIdentity, NoteKind
from odradek.core.features.groups.history import events

_KINDS: Final = {events.LEFT: NoteKind.MEMBER_LEFT, events.REPLACED: NoteKind.MEMBER_REPLACED}


def member_event(
    group: str, event: str, client: ClientIdentity, instance_id: str | None, message: str | None, **timeouts_ms: int
) -> ClientEvent:
    """Return what the node notes about `event`, which is `events.REPLACED` or one of `events.REMOVALS`. The host has
    the form in which groups store it. Negative timeouts are not known, and are left out."""
    kind = _KINDS.get(event, NoteKind.MEMBER_REMOVED)
    return ClientEvent(
        kind,
        client._replace(host=client.host.removeprefix("/")),
        group=group,
        instance_id=instance_id or "",
        reason=event if kind is NoteKind.MEMBER_REMOVED else "",
        message=message or "",
        numbers={name: value for name, value in timeouts_ms.items() if value >= 0},
    )
