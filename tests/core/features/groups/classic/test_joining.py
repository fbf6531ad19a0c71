from typing import Any

from odradek.core.errors import ErrorCode


def test_member_ids_are_the_client_id_a_dash_and_a_uuid(lab: Any) -> None:
    member = lab.joined(client="app").member_id
    assert member.startswith("app-")
    assert len(member) == len("app-") + 36


def test_the_same_seed_gives_the_same_member_ids(make_lab: Any) -> None:
    assert make_lab(seed=7).joined().member_id == make_lab(seed=7).joined().member_id


def test_a_group_that_only_had_a_pending_member_leaves_nothing_behind(lab: Any) -> None:
    lab.joined(version=4)
    assert lab.listing() == ["g"]
    lab.wait(10_000)
    assert lab.listing() == []
    assert lab.log == []


def test_a_pending_member_that_never_joins_holds_a_rebalance_up_only_for_its_session(lab: Any) -> None:
    (first,), _ = lab.stable()
    lab.joined(version=4, session_ms=6_000)
    again = lab.join(member=first)
    lab.wait(5_999)
    assert again not in lab.answers
    lab.wait(1)
    assert lab.answers[again].generation_id == 2


def test_the_protocol_most_members_prefer_is_chosen_among_those_all_support(lab: Any, subscribe: Any) -> None:
    data = subscribe("t")
    first = lab.joined(protocols={"a": data, "b": data, "c": data}).member_id
    tickets = [lab.join(protocols={"b": data, "a": data}) for _ in range(2)]
    lab.join(member=first, protocols={"a": data, "b": data, "c": data})
    assert lab.answers[tickets[0]].protocol_name == "b"


def test_the_first_members_to_join_a_rebalance_fill_a_full_group(make_lab: Any) -> None:
    lab = make_lab(group_max_size=2)
    (first, second), _ = lab.stable(2)
    lab.join(member=first, topics=("other",))
    newcomer = lab.join()
    assert newcomer not in lab.answers
    assert lab.joined(member=second).error_code == ErrorCode.GROUP_MAX_SIZE_REACHED
    assert lab.answers[newcomer].error_code == 0


def test_a_first_rebalance_waits_for_the_initial_delay(make_lab: Any) -> None:
    lab = make_lab(group_initial_rebalance_delay_ms=3_000)
    first = lab.join()
    lab.wait(2_999)
    assert first not in lab.answers
    lab.wait(1)
    assert lab.answers[first].generation_id == 1


def test_a_first_rebalance_is_delayed_again_while_members_arrive_up_to_the_rebalance_timeout(make_lab: Any) -> None:
    lab = make_lab(group_initial_rebalance_delay_ms=3_000)
    tickets = [lab.join(rebalance_ms=8_000)]
    for _ in range(3):
        lab.wait(2_000)
        tickets.append(lab.join(rebalance_ms=8_000))
    lab.wait(1_999)
    assert not any(ticket in lab.answers for ticket in tickets)
    lab.wait(1)
    assert {lab.answers[ticket].generation_id for ticket in tickets} == {1}


def test_in_version_0_the_session_timeout_is_the_rebalance_timeout(lab: Any) -> None:
    lab.joined(version=0, rebalance_ms=-1, session_ms=7_000)
    assert lab.shard.groups["g"].rebalance_timeout_ms == 7_000
