"""A note about a consumer belongs to a group only if its user, host, client id and partition match that group alone."""

import pytest

from odradek.io.client import TopicPartition
from odradek.io.client.admin.activity import MemberOrigin
from odradek.io.client.admin.groups import Group, Member
from odradek.io.client.admin.notes import ClientNote, NoteKind
from odradek.io.tools.causes.attribution import ReadingGroup, notes_by_group

PARTITION = TopicPartition("t", 0)
CLIENT = {"host": "10.0.0.1", "client_id": "rdkafka", "user": "User:shop"}
JUMP = ClientNote(NoteKind.READ_BELOW_START, last_at=5000, age_ms=2000, topic="t", partition=0, **CLIENT)


def group(name, host="/10.0.0.1", client_id="rdkafka", assigned=PARTITION, joined_at=0, user=""):
    member = Member("member", None, client_id, host, (assigned,))
    return ReadingGroup(Group(name, "Stable", "", "", (member,)), {assigned}, {"member": MemberOrigin(joined_at, user)})


def stopped(name):
    return ReadingGroup(Group(name, "Empty", "", "", ()), {PARTITION}, {})


def left(name, age_ms):
    return ClientNote(NoteKind.MEMBER_LEFT, age_ms=age_ms, group=name, **CLIENT)


CASES = {
    "the only match": ([group("a")], [], "a"),
    "two matches": ([group("a"), group("b")], [], None),
    "another user": ([group("a", user="User:shop"), group("b", user="User:analyst")], [], "a"),
    "only another user": ([group("a", user="User:analyst")], [], None),
    "another host": ([group("a"), group("b", host="/10.0.0.2")], [], "a"),
    "another client id": ([group("a"), group("b", client_id="other")], [], "a"),
    "another partition": ([group("a"), group("b", assigned=TopicPartition("t", 1))], [], "a"),
    "a member that joined later": ([group("a", joined_at=JUMP.last_at + 1)], [], None),
    "a sender that has left since": ([stopped("a")], [left("a", JUMP.age_ms - 1)], "a"),
    "a match beside one that has left since": ([stopped("a"), group("b")], [left("a", JUMP.age_ms - 1)], None),
    "a match beside one that had left before": ([stopped("a"), group("b")], [left("a", JUMP.age_ms + 1)], "b"),
}


@pytest.mark.parametrize("case", CASES)
def test_the_group_of_a_note_with(case):
    readers, departures, owner = CASES[case]

    assert notes_by_group([JUMP, *departures], readers) == ({} if owner is None else {owner: [JUMP]})


@pytest.mark.parametrize(
    ("kind", "reason", "belongs"),
    [
        (NoteKind.THROTTLED, "consumer_byte_rate", True),
        (NoteKind.THROTTLED, "producer_byte_rate", False),
        (NoteKind.ACCESS_DENIED, "READ", True),
        (NoteKind.ACCESS_DENIED, "WRITE", False),
    ],
)
def test_a_producer_with_the_client_id_of_a_member_is_not_taken_for_it(kind, reason, belongs):
    note = ClientNote(kind, reason=reason, topic="t", **CLIENT)

    assert bool(notes_by_group([note], [group("a")])) == belongs
