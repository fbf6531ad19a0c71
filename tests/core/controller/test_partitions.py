"""How one partition changes: in sync, eligible, leading."""

from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.controller.partitions.partitions import ElectionKind, _difference, derive_state
from odradek.core.controller.state.image import PartitionImage, partition_after
from odradek.core.types import NodeId

ID = bytes([1] * 16)
UP = (1, 2, 3, 4)


def part(
    replicas: Sequence[int] = (1, 2, 3), isr: Sequence[int] | None = None, leader: int = 1, **more: object
) -> PartitionImage:
    ids = {name: tuple(value) if isinstance(value, list) else value for name, value in more.items()}
    return PartitionImage(tuple(replicas), tuple(replicas if isr is None else isr), NodeId(leader), 5, 9, **ids)  # type: ignore[arg-type]


def settle(
    old: PartitionImage,
    live: Sequence[int] = UP,
    election: ElectionKind = ElectionKind.ONLINE,
    lost: int | None = None,
    least: int = 2,
    **wanted: object,
) -> PartitionImage:
    return derive_state(old, old._replace(**wanted), least, live, election, () if lost is None else (NodeId(lost),))  # type: ignore[arg-type]


def test_the_minimum_is_never_more_than_the_replicas() -> None:
    assert settle(part([1, 2], isr=(1,)), least=5, isr=(1, 2)).elr == ()


def test_with_a_minimum_of_one_no_replica_is_eligible_outside_of_the_isr() -> None:
    gone = part(isr=(), leader=-1, elr=[1, 2], last_known_elr=[1])
    assert settle(gone, least=1).elr == ()


def test_the_last_leader_leads_again_when_no_replica_is_complete() -> None:
    gone = settle(part(isr=(1,)), live=(2, 3), isr=(), lost=1)
    assert (gone.leader, gone.isr, gone.elr, gone.last_known_elr) == (-1, (), (), (1,))
    back = settle(gone, live=UP)
    assert (back.leader, back.isr, back.last_known_elr, back.recovering) == (1, (1,), (), True)


def test_there_is_no_unclean_election_while_a_complete_replica_is_up() -> None:
    gone = settle(part(isr=(1, 2)), live=(3,), isr=())
    new = settle(gone, live=(2, 3), election=ElectionKind.UNCLEAN)
    assert (new.leader, new.recovering) == (2, False)


def test_the_preferred_leader_is_elected_only_when_it_is_in_sync() -> None:
    assert settle(part(leader=2), election=ElectionKind.PREFERRED).leader == 1
    behind = part(isr=(2, 3), leader=3)
    assert settle(behind, election=ElectionKind.PREFERRED) == behind


def test_a_reassignment_does_not_wait_for_a_replica_that_it_does_not_move() -> None:
    under_way = part([3, 2, 1], isr=(1,), elr=[2], adding=[3], removing=[1])
    assert settle(under_way, isr=(1, 2)).replicas == (3, 2, 1)
    done = settle(under_way, live=(1, 3), isr=(1, 3))
    assert (done.replicas, done.isr, done.elr, done.leader, done.adding) == ((3, 2), (3,), (2,), 3, ())


def test_a_reassignment_to_more_replicas_waits_for_each_new_one_and_no_other() -> None:
    under_way = part([1, 2, 3, 4], isr=(1,), adding=[3, 4])
    assert settle(under_way, isr=(1, 2, 3)).adding == (3, 4)
    assert settle(under_way, isr=(1, 3, 4)).adding == ()


def test_a_reassignment_to_fewer_replicas_ends_when_all_that_stay_are_in_sync() -> None:
    under_way = part([4, 2, 1, 3], isr=(1, 2, 3), adding=[4], removing=[1, 3])
    assert settle(under_way, isr=(1, 3, 4)).replicas == (4, 2, 1, 3)
    done = settle(under_way, isr=(1, 2, 3, 4))
    assert (done.replicas, done.isr, done.adding, done.removing) == ((4, 2), (2, 4), (), ())
    assert (done.leader, done.leader_epoch) == (4, 6)


def _last_resort_of(old: PartitionImage, replicas: Sequence[int]) -> Sequence[int]:
    """The last leader if it is still a replica; else those that have a log; else all."""
    last = [node for node in old.last_known_elr or (old.leader,) if node in replicas]
    return last or [node for node in replicas if node in old.replicas] or replicas


NODES = st.lists(st.sampled_from([1, 2, 3, 4]), unique=True).map(tuple)


@st.composite
def partitions(draw: st.DrawFn) -> PartitionImage:
    """Any partition that the rules allow."""
    replicas = draw(NODES.filter(bool))
    roles = [draw(st.sampled_from(["isr", "elr", "out"])) for _ in replicas]
    isr = tuple([node_id for node_id, role in zip(replicas, roles, strict=True) if role == "isr"])
    elr = tuple([node_id for node_id, role in zip(replicas, roles, strict=True) if role == "elr"])
    leader = draw(st.sampled_from([-1, *isr]))
    last = (draw(st.sampled_from(replicas)),) if leader == -1 and draw(st.booleans()) else ()
    removing = draw(NODES.map(lambda ids: tuple([node_id for node_id in ids if node_id in replicas])))
    adding = draw(
        NODES.map(lambda ids: tuple([node_id for node_id in ids if node_id in replicas and node_id not in removing]))
    )
    return PartitionImage(replicas, isr, NodeId(leader), 5, 9, removing, adding, elr, last, draw(st.booleans()))


@given(
    partitions(),
    NODES,
    NODES,
    NODES.filter(bool),
    st.sampled_from(ElectionKind),
    st.integers(1, 4),
    st.none() | st.integers(1, 4),
)
def test_the_rules_hold_whatever_is_wanted(
    old: PartitionImage,
    isr: Sequence[int],
    live: Sequence[int],
    replicas: Sequence[int],
    election: ElectionKind,
    least: int,
    lost: int | None,
) -> None:
    isr = tuple([node_id for node_id in isr if node_id in replicas])
    new = settle(old, live, election, lost, least, isr=isr, replicas=replicas)
    if new.leader != -1:
        assert new.leader in new.isr
        assert new.leader in live
        assert new.last_known_elr == ()
    assert not [node_id for node_id in new.isr if node_id in new.elr]
    assert {*new.isr, *new.elr, *new.last_known_elr} <= {*new.replicas}
    assert len(new.isr) < min(least, len(new.replicas)) or new.elr == ()
    assert lost is None or lost not in new.elr
    assert (new.leader == old.leader) or new.leader_epoch == old.leader_epoch + 1
    if not new.recovering or old.recovering:
        return
    assert new.isr == (new.leader,)
    assert election is ElectionKind.UNCLEAN or new.leader in _last_resort_of(old, replicas)


@pytest.mark.parametrize("election", ElectionKind)
@given(old=partitions(), isr=NODES, live=NODES)
def test_the_record_makes_the_partition_that_was_decided(
    election: ElectionKind, old: PartitionImage, isr: Sequence[int], live: Sequence[int]
) -> None:
    new = settle(old, live, election, isr=tuple([node_id for node_id in isr if node_id in old.replicas]))
    assert partition_after(old, _difference(ID, 0, old, new)) == new._replace(partition_epoch=10)


@pytest.mark.parametrize("order_of_loss", [(1, 2, 3), (2, 3, 1), (3, 2, 1)])
def test_an_unclean_election_prefers_the_replica_that_lost_its_log_first(order_of_loss) -> None:
    old = PartitionImage((1, 2, 3), (), -1, 0, 0, catching_up=order_of_loss)

    assert derive_state(old, old, 2, {1, 2, 3}, ElectionKind.UNCLEAN, ()).leader == order_of_loss[0]
