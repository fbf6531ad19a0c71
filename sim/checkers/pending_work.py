"""This checker verifies that the background work of a node ends, however slowly it would loop.

The rule against busy loops counts steps, so it misses work that is retried at long intervals, or that waits for ever.
This one looks at the work itself.

Invariant (WorkEnds): when faults and clients have stopped, each piece of pending work ends within `WORK_MS_MAX`.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.features.mirroring.key import MIRRORING
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.features.share_partitions.states import ACQUIRED, ARCHIVING
from odradek.core.features.tiering.key import TIERING
from odradek.core.node import Node
from odradek.core.wire.mirrors import PROMOTING
from odradek.sim.checkers.obligations.deadlines import AROSE, FULFILLED
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

WORK_MS_MAX: Final = 50_000
POLL_MS: Final = 250


def pauses_until_work_ends(hosts: Iterable[Host]) -> Iterator[int]:
    """Yield pauses in milliseconds, for which the caller lets the cluster run, until all work that is pending now has
    ended. Raises Violation if some of it does not end."""
    hosts = list(hosts)
    remaining = _pending(hosts)
    world, pending_count = hosts[0].world, len(remaining)
    world.count(AROSE + "WorkEnds", pending_count)
    for _ in range(WORK_MS_MAX // POLL_MS):
        if not remaining:
            world.count(FULFILLED + "WorkEnds", pending_count)
            return
        yield POLL_MS
        remaining &= _pending(hosts)
    if remaining:
        raise Violation("WorkEnds", f"after {WORK_MS_MAX // 1000} s without faults or clients, {min(remaining)}")


def _pending(hosts: list[Host]) -> set[str]:
    return {
        f"{host.name} still {work}"
        for host in hosts
        if host.node is not None and host.ready
        for find_work in (_of_coordinators, _of_share_partitions, _of_tiering, _of_mirrors)
        for work in find_work(host.node)
    }


def _of_coordinators(node: Node) -> Iterator[str]:
    for topic, coordinator in node.broker.coordinators.items():
        for index, shard_host in coordinator.hosts.items():
            if shard_host.loading:
                yield f"loads {topic}-{index}"
            elif topic == OFFSETS_TOPIC and _follows_deleted_topics(shard_host.shard):
                yield f"moves the offsets, or marks the readers, of a deleted topic in {topic}-{index}"


def _follows_deleted_topics(shard: Shard) -> bool:
    return shard.serving and (bool(shard.misplaced_offsets.queue) or shard.rewinding.has_work)


def _of_share_partitions(node: Node) -> Iterator[str]:
    shares = SHARE_PARTITIONS.if_loaded(node.broker)
    if shares is None:
        return
    for key, partition in shares.partitions.items():
        name = f"{partition.leader.name}-{key.partition} for the share group {key.group}"
        if partition.dirty or partition.request_in_flight:
            yield f"stores the state of {name}"
        if partition.in_flight_records is not None and partition.in_flight_records.records_by_state[ACQUIRED]:
            yield f"holds locks on {name}"
        if partition.in_flight_records is not None and partition.in_flight_records.records_by_state[ARCHIVING]:
            yield f"writes dead letters of {name}"
        if not partition.users and not partition.has_paused_records:
            yield f"keeps {name} in memory, which no session uses"


def _of_tiering(node: Node) -> Iterator[str]:
    """The text of an upload has its first offset, so a long backlog that makes progress counts as work that ends."""
    tiering = TIERING.if_loaded(node.broker)
    if tiering is None:
        return
    for led in tiering.led.values():
        if led.is_current and (led.upload is not None or led.proposal is not None):
            uploaded_end = 0 if led.log.tier is None else led.log.tier.end
            yield f"uploads {led.leader.name}-{led.partition.partition} from offset {uploaded_end}"


def _of_mirrors(node: Node) -> Iterator[str]:
    mirrored = MIRRORING.if_loaded(node.broker)
    if mirrored is None:
        return
    if mirrored.checkpoints.wanted:
        yield "stores a checkpoint of a mirrored partition"
    if any(topic.state == PROMOTING for topic in node.broker.metadata.image.mirrors.topics.values()):
        yield "promotes a mirrored topic"
