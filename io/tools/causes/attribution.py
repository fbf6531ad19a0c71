"""This module decides to which group a note about a consumer belongs.

A Fetch names no group, and many clients share an id such as `rdkafka`. So a note belongs to a group only if its user,
its host, its client id and its partition match that group alone. A member that has left since the note counts too:
otherwise the note would pass to an innocent group with the same client id as soon as its real sender stops.

Invariant: a note belongs to at most one group.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from odradek.core.base.client_notes import ClientIdentity
from odradek.io.client import TopicPartition
from odradek.io.client.admin.activity import MemberOrigin
from odradek.io.client.admin.groups import Group, Member
from odradek.io.client.admin.notes import ClientNote, NoteKind
from odradek.io.tools.causes.note_sentences import PRODUCER_QUOTA
from odradek.io.tools.lag.fetching import Owner, is_same_client

DEPARTURES = (NoteKind.MEMBER_LEFT, NoteKind.MEMBER_REMOVED)
OUT_OF_RANGE = (NoteKind.READ_BELOW_START, NoteKind.RESET_SKIPPED, NoteKind.READ_BEYOND_END)


class ReadingGroup(NamedTuple):
    """A group that may have sent a Fetch."""

    group: Group
    partitions: Collection[TopicPartition]
    """The partitions that are assigned to its members, or in which it has offsets."""
    origins: Mapping[str, MemberOrigin]
    """When its members joined and who they are, by member id, as far as that is known."""


def is_about_a_consumer(note: ClientNote) -> bool:
    """Whether a note names no group, and a member of one may have caused it."""
    if note.group or note.transactional_id:
        return False
    if note.kind is NoteKind.THROTTLED:
        return note.reason not in (PRODUCER_QUOTA, "controller_mutation_rate")
    if note.kind is NoteKind.ACCESS_DENIED:
        return bool(note.topic) and note.reason in ("READ", "DESCRIBE")
    return note.kind in (*OUT_OF_RANGE, NoteKind.LOGIN_FAILED)


def is_sender(member: Member, note: ClientNote, user: str = "") -> bool:
    """Whether a member has the host and the client id of a note, and its user too if that is known."""
    return is_same_client(Owner(member, user).client, _sender(note))


def _sender(note: ClientNote) -> ClientIdentity:
    user = f"User:{note.reason}" if note.kind is NoteKind.LOGIN_FAILED else note.user
    return ClientIdentity(user, note.host, note.client_id)


def notes_by_group(notes: Collection[ClientNote], readers: Iterable[ReadingGroup]) -> dict[str, list[ClientNote]]:
    """Return the notes about consumers that belong to one of the `readers`, by its name. `notes` must include those
    about the readers' groups, which name their former members."""
    by_name = {reader.group.name: reader for reader in readers}
    members: dict[tuple[str, str], list[tuple[ReadingGroup, Member]]] = {}
    for reader in by_name.values():
        for member in reader.group.members:
            members.setdefault((member.host.removeprefix("/"), member.client_id), []).append((reader, member))
    departures: dict[tuple[str, str], list[ClientNote]] = {}
    for note in notes:
        # A process that has taken over an instance id may have lost it again since, of which there is no note.
        if note.kind in (*DEPARTURES, NoteKind.MEMBER_REPLACED) and note.group in by_name:
            departures.setdefault((note.host, note.client_id), []).append(note)

    found: dict[str, list[ClientNote]] = {}
    for note in filter(is_about_a_consumer, notes):
        client = note.host, note.client_id
        present = {
            reader.group.name for reader, member in members.get(client, ()) if _may_have_sent(reader, member, note)
        }
        former = {
            departure.group
            for departure in departures.get(client, ())
            if _is_after(departure, note)
            and is_same_client(_sender(departure), _sender(note))
            and _includes(by_name[departure.group].partitions, note)
        }
        if len(candidates := present | former) == 1:
            found.setdefault(candidates.pop(), []).append(note)
    return found


def _is_after(later: ClientNote, earlier: ClientNote) -> bool:
    return later.age_ms <= earlier.age_ms


def _may_have_sent(reader: ReadingGroup, member: Member, note: ClientNote) -> bool:
    origin = reader.origins.get(member.id, MemberOrigin(0, ""))
    if origin.joined_at > note.last_at or not is_sender(member, note, origin.user):
        return False
    # A member that lacks DESCRIBE on a topic loses its partitions of it, and every member does in an eager rebalance.
    # Then the partitions of its whole group count.
    is_unassigned = note.kind is NoteKind.ACCESS_DENIED or not member.assigned
    return _includes(reader.partitions if is_unassigned else member.assigned or (), note)


def _includes(partitions: Collection[TopicPartition], note: ClientNote) -> bool:
    """Whether these partitions include the note's partition, or its topic if it names no partition."""
    if note.partition >= 0:
        return TopicPartition(note.topic, note.partition) in partitions
    return not note.topic or any(partition.topic == note.topic for partition in partitions)
