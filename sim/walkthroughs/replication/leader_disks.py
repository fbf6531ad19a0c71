"""This walkthrough gives the real leader of a partition a damaged or slow disk. Its followers are scripted."""

from typing import Final

from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.core.wire.placement import AlterPartitionRequest
from odradek.sim.clients import messages
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.kafka_numbers import ACKS_ALL, CONSUMER
from odradek.sim.walkthroughs.replication.disk_faults import make_unreadable
from odradek.sim.walkthroughs.replication.partition_leader import PARTITION, LedPartition
from odradek.sim.walkthroughs.replication.peers import (
    HOST,
    NODE,
    SOON_MS,
    UNTRUSTED_AFTER_MS,
    Caller,
    expect_error,
    in_turn,
)
from odradek.sim.walkthroughs.replication.scripted_controller import BROKERS, fencing
from odradek.sim.walkthroughs.sandbox import Sandbox

DISK_WAIT_MS: Final = 1000
"""The longest time for which a request waits for nothing but the leader's own disk."""
REPEAT_MS: Final = 1000
"""A time within which a leader repeats a proposal whose connection has broken."""
LONG_WAIT_MS: Final = 10_000


def _replicated_partition(sandbox: Sandbox) -> LedPartition:
    partition = LedPartition(sandbox)
    partition.append()
    partition.catch_up(*BROKERS)
    return partition


def _find_damage(partition: LedPartition) -> None:
    """Let a consumer find that the log cannot be read. It gets the same error when it tries again."""
    partition.sandbox.sleep(UNTRUSTED_AFTER_MS)
    log = partition.node.running[HOST].broker.leader_of(*PARTITION).log
    make_unreadable(partition.node.host, log.segments[0].file)
    for _ in range(2):
        partition.client.expect(partition.fetch_at(CONSUMER, offset=0), ErrorCode.KAFKA_STORAGE_ERROR)


def _damaged_leader_leaves_the_isr(sandbox: Sandbox) -> None:
    """A leader that finds damage fails its waiting requests, and proposes an ISR without itself. It sends no second
    proposal while the first is in flight."""
    partition = _replicated_partition(sandbox)
    consumer = Caller(partition.node, PORT)
    consumer.send(partition.fetch_at(CONSUMER, partition.log.end, max_wait_ms=LONG_WAIT_MS, min_bytes=1))
    producer = Caller(partition.node, PORT)
    producer.send(partition.produce_request(ACKS_ALL))
    _find_damage(partition)
    for client in (consumer, producer):
        expect_error(
            sandbox, "a request that waits at a damaged log", client.receive(SOON_MS), ErrorCode.KAFKA_STORAGE_ERROR
        )
    request = partition.expect_proposal(set(BROKERS))
    # New metadata makes the leader review its ISR while the proposal is in flight.
    partition.commit(fencing(BROKERS[0], is_fenced=False))
    partition.expect_none(AlterPartitionRequest)
    # The proposal's connection breaks. The same ISR is proposed again.
    request.disconnect()
    partition.grant(set(BROKERS), REPEAT_MS)


def _last_replica_stays_in_the_isr(sandbox: Sandbox) -> None:
    """A damaged leader proposes nothing if no other replica could take over."""
    partition = _replicated_partition(sandbox)
    partition.commit(partition.change_isr({NODE}), *(fencing(node, is_fenced=True) for node in BROKERS))
    _find_damage(partition)
    partition.expect_none(AlterPartitionRequest)


def _deletion_waits_for_the_own_disk(sandbox: Sandbox) -> None:
    """DeleteRecords outlasts its timeout by up to a second if only the leader's own disk is missing."""
    partition = _replicated_partition(sandbox)
    request = messages.delete_records(PARTITION, partition.log.end)
    request.timeout_ms = DISK_WAIT_MS // 5
    hang_ms = 3 * request.timeout_ms
    partition.node.host.timed_disk.hung_until = sandbox.world.now + hang_ms * MS
    admin = Caller(partition.node, PORT)
    admin.send(request)
    sandbox.sleep(SOON_MS)
    partition.catch_up(*BROKERS, log_start_offset=partition.log.end)
    # The followers have deleted the records, so the request still waits at twice its timeout.
    admin.expect_waiting("a deletion that is not durable", 2 * request.timeout_ms)
    expect_error(sandbox, "a deletion on a slow disk", admin.receive(), ErrorCode.NONE)


def leader_copes_with_its_disk(sandbox: Sandbox) -> None:
    """A leader with a damaged log hands its partition over if it can. One with a slow disk waits for it."""
    in_turn(sandbox, _damaged_leader_leaves_the_isr, _last_replica_stays_in_the_isr, _deletion_waits_for_the_own_disk)
