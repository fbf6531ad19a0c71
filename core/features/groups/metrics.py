"""This module defines the metrics of the groups that this node coordinates, under Apache Kafka's names."""

from collections.abc import Callable, Iterator, Sized

from odradek.core.config.node import BROKER_ROLE
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.context.kinds import CLASSIC, AnyGroup
from odradek.core.features.groups.key import GROUPS
from odradek.core.metrics.metric import Kind, Labels, Metric, Source, Table


def groups(source: Source) -> Iterator[AnyGroup]:
    """Every group that this node coordinates."""
    for host in tuple(GROUPS.of(source.node.broker).hosts.values()):
        yield from tuple(host.shard.groups.values())


def _groups_in(state: GroupState) -> Callable[[AnyGroup], bool]:
    return lambda group: group.state is state


def _states_of(kind: str) -> Callable[[AnyGroup], Labels | None]:
    """A function that labels the groups of one type by their state.  Kafka's label for NotReady is `not_ready`."""
    return lambda group: (("state", group.state.name.lower()),) if group.kind == kind else None


BY_TYPE = "kafka_server_group_coordinator_metrics"
NUM_GROUPS = "kafka_coordinator_group_groupmetadatamanager_numgroups"

COORDINATOR = Table(
    groups,
    sums=(
        Metric(NUM_GROUPS, "Classic groups that this node coordinates.", lambda group: group.kind == CLASSIC),
        *(
            Metric(
                f"{NUM_GROUPS}{state.value.lower()}", f"Classic groups in the state {state.value}.", _groups_in(state)
            )
            for state in GroupState
        ),
    ),
    groups=(
        Metric(f"{BY_TYPE}_group_count", "Groups of each type.", lambda group: (("protocol", group.kind),)),
        Metric(f"{BY_TYPE}_consumer_group_count", "Groups of the type consumer in each state.", _states_of("consumer")),
        Metric(f"{BY_TYPE}_streams_group_count", "Groups of the type streams in each state.", _states_of("streams")),
    ),
)


def committed(source: Source) -> Iterator[Sized]:
    """The committed offsets of each group that this node coordinates."""
    for host in tuple(GROUPS.of(source.node.broker).hosts.values()):
        yield from tuple(host.shard.stored_groups.offsets.values())


OFFSETS = Table(
    committed,
    sums=(Metric(f"{NUM_GROUPS.removesuffix('groups')}offsets", "Offsets that groups committed.", len),),
)


def _rebalances(kind: str, name: str, what: str) -> tuple[Metric, Metric]:
    count = Metric(f"{BY_TYPE}_{name}_rebalance_count", f"{what}.", lambda counts: counts[kind], Kind.COUNTER)
    return count, count._replace(name=f"{BY_TYPE}_{name}_rebalance_rate", help=f"{what}, per second.", kind=Kind.RATE)


REBALANCES = Table(
    lambda source: (GROUPS.of(source.node.broker).memory_budget.rebalances,),
    each=(
        *_rebalances(CLASSIC, "group_completed", "Rebalances that classic groups completed"),
        *(
            figure
            for kind in ("consumer", "share", "streams")
            for figure in _rebalances(kind, f"{kind}_group", f"Epochs that groups of the type {kind} began")
        ),
    ),
    role=BROKER_ROLE,
)

TABLES = (COORDINATOR, OFFSETS, REBALANCES)
