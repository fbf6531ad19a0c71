import pytest

from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.member import GroupMember
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.context.classic_requests import Client, ParkedRequest
from odradek.core.features.groups.stored.schema import GroupMetadataValue, MemberMetadata


def member(name: str, *protocols: str, instance: str | None = None) -> GroupMember:
    return GroupMember(name, instance, Client("c", "h"), 10, 10, dict.fromkeys(protocols, name.encode()))


def group(*members: GroupMember) -> Group:
    made = Group("g", 0, 8, CoordinatorMemory(1 << 20))
    for member in members:
        made.add(member, "consumer")
    return made


def test_a_tie_goes_to_the_protocol_voted_for_first() -> None:
    assert group(member("a", "x", "y"), member("b", "y", "x")).elected_protocol() == "x"
    assert group(member("b", "y", "x"), member("a", "x", "y")).elected_protocol() == "y"


def test_only_a_member_that_joined_again_can_lead_the_next_generation() -> None:
    made = group(member("a", "x"), member("b", "x"))
    assert not made.elect_joined_leader()
    made.park_join(made.members["b"], ParkedRequest("ticket", 5))
    assert made.elect_joined_leader()
    assert made.leader == "b"


def test_a_member_cannot_go_while_a_request_of_it_waits() -> None:
    made = group(member("a", "x"))
    made.park_join(made.members["a"], ParkedRequest("ticket", 5))
    with pytest.raises(AssertionError):
        made.remove(made.members["a"])


def test_what_is_stored_restores_an_equal_group() -> None:
    made = group(member("a", "x", instance="i"), member("b", "x"))
    made.transition_to(GroupState.PREPARING, 5)
    made.next_generation(6)
    made.members["b"].assignment = b"b's"
    stored = made.stored()
    other = Group("g", 0, 8, CoordinatorMemory(1 << 20))
    other.restore(stored, 99)
    assert other.stored() == stored
    assert (other.state, other.static_members, other.supported_protocols) == (GroupState.STABLE, {"i": "a"}, {"x": 2})


def test_a_stored_leader_who_is_no_member_is_replaced() -> None:
    other = Group("g", 0, 8, CoordinatorMemory(1 << 20))
    stored = MemberMetadata(member_id="a")
    other.restore(GroupMetadataValue(protocol="x", leader="gone", members=(stored,)), 99)
    assert (other.leader, other.state_timestamp) == ("a", 99)


def test_a_move_the_table_does_not_know_is_a_bug() -> None:
    with pytest.raises(AssertionError):
        group().transition_to(GroupState.STABLE, 0)
