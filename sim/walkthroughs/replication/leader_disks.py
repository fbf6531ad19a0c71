"""This walkthrough gives the real leader of a partition a damaged or slow disk. Its followers are scripted."""

from typing import Final

from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.core.wire.placement import AlterPartitionRequest
from odradek.sim.clients import messages
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.replication.disk_faults import make_unreadable
from odradek.sim.walkthroughs.replication.partition_leader import CONSUMER, PARTITION, LedPartition
from odradek.sim.walkthroughs.replication.peers import HOST, NODE, SOON_MS, Caller, expect_error, in_turn
from odradek.sim.walkthroughs.replication.scripted_controller import BROKERS, fencing
from odradek.sim.walkthroughs.sandbox import Sandbox

TRUSTED_MS: Final = 1100
"""After this time, a node reads the records that it has written before it sends them."""


def _replicated_partition(sandbox: Sandbox) -> LedPartition:
    partition = LedPartition(sandbox)
    partition.append()
    partition.catch_up(*BROKERS)
    return partition


def _find_damage(partition: LedPartition) -> None:
    partition.sandbox.sleep(TRUSTED_MS)
    log = partition.node.running[HOST].broker.leader_of(*PARTITION).log
    make_unreadable(partition.node.host, log.segments[0].file)
    for _ in range(2):
        partition.client.expect(partition.fetch_at(CONSUMER, 0), ErrorCode.KAFKA_STORAGE_ERROR)


def _damaged_leader_leaves_the_isr(sandbox: Sandbox) -> None:
    """A leader that finds damage fails its waiting requests, and proposes an ISR without itself, once at a time."""
    partition = _replicated_partition(sandbox)
    consumer = Caller(partition.node, PORT)
    consumer.send(partition.fetch_at(CONSUMER, partition.log.end, max_wait_ms=10_000, min_bytes=1))
    producer = Caller(partition.node, PORT)
    producer.send(partition.produce_request(-1))
    _find_damage(partition)
    for client in (consumer, producer):
        expect_error(
            sandbox, "a request that waits at a damaged log", client.receive(SOON_MS), ErrorCode.KAFKA_STORAGE_ERROR
        )
    request = partition.expect_proposal(set(BROKERS))
    partition.commit(fencing(BROKERS[0], False))
    request.disconnect()
    partition.grant(set(BROKERS), 1000)


def _last_replica_stays_in_the_isr(sandbox: Sandbox) -> None:
    partition = _replicated_partition(sandbox)
    partition.commit(partition.change_isr({NODE}), *(fencing(node, True) for node in BROKERS))
    _find_damage(partition)
    partition.expect_none(AlterPartitionRequest)


def _deletion_waits_for_the_own_disk(sandbox: Sandbox) -> None:
    """DeleteRecords outlasts its timeout by up to a second if only the leader's own disk is missing."""
    partition = _replicated_partition(sandbox)
    request = messages.delete_records(PARTITION, partition.log.end)
    request.timeout_ms = 200
    partition.node.host.timed_disk.hung_until = sandbox.world.now + 600 * MS
    admin = Caller(partition.node, PORT)
    admin.send(request)
    sandbox.sleep(SOON_MS)
    partition.catch_up(*BROKERS, log_start_offset=partition.log.end)
    admin.expect_waiting("a deletion that is not durable", 400)
    expect_error(sandbox, "a deletion on a slow disk", admin.receive(), ErrorCode.NONE)


def leader_copes_with_its_disk(sandbox: Sandbox) -> None:
    """A leader with a damaged log hands its partition over if it can. One with a slow disk waits for it."""
    in_turn(sandbox, _damaged_leader_leaves_the_isr, _last_replica_stays_in_the_isr, _deletion_waits_for_the_own_disk)
