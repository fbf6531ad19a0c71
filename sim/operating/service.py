"""This module checks that a damaged cluster serves again when the operator has followed the manual.

Another check, the account of records, shows that each acknowledged record can be read, or why it is lost. It says
nothing about the future: a node may refuse to start for good, a replica may never rejoin its ISR, and a repaired
partition may accept no record. So after that check, the operator goes on with `docs/operating/damage.md`, and a client
tries the cluster.

Invariant (ServiceReturns): after at most `ROUNDS_MAX` rounds of the operator, every node serves, no log is in
quarantine, and every replica is in sync. A client can then create a topic, write a record to each partition and read it
back, and commit an offset. The only exception is a cluster that has lost every copy of its metadata.
"""

from collections.abc import Generator
from typing import Any, Final

from odradek.core.controller.state.names import INTERNAL_TOPICS
from odradek.core.errors import ErrorCode
from odradek.core.features.gate.key import GATE
from odradek.core.features.tiering.key import TIERING
from odradek.core.replica.leader import Leader
from odradek.core.types import MS
from odradek.core.wire.tiers import KEEP_LOCAL
from odradek.sim.checkers.account.stored import StoredRecord, intact
from odradek.sim.checkers.model import Model, NamedPartition, Payload
from odradek.sim.checkers.pending_work import pauses_until_work_ends
from odradek.sim.clients import messages
from odradek.sim.clients.admins import setup
from odradek.sim.clients.client import Client, ClientOperation, Program, Sleep
from odradek.sim.clients.messages import FetchLimits, FetchPosition, Membership
from odradek.sim.operating.acts import Operator, wait_until
from odradek.sim.operating.aftermath import PATIENCE_MS, ROUNDS_MAX, repair_metadata, repair_partitions
from odradek.sim.plans.plan import TopicPlan
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS, Host
from odradek.sim.world.settled import unsettled

NEW_TOPIC: Final = TopicPlan(name="back-in-service", partitions=1, config={})
GROUP: Final = "back-in-service"
LIMITS: Final = FetchLimits(max_wait_ms=100, min_bytes=1, part_bytes=1 << 16)

IN_SERVICE: Final = "damaged clusters that served again"
WITHOUT_METADATA: Final = "damaged clusters that only a backup could restore"
"""This counter and `IN_SERVICE` count the two ways in which the check can end without a failure."""


def return_to_service(client: Client, operator: Operator, model: Model) -> Program:
    """Let the operator repair the cluster until it serves. Raises Violation if it never does.

    Damage shows only when its bytes are read, as when a follower copies a log. So one round may not be enough.
    """
    problem = ""
    for round_number in range(1, ROUNDS_MAX + 1):
        patience_ms = round_number * PATIENCE_MS
        yield from repair_metadata(operator)
        if operator.has_lost_all_metadata:
            client.world.count(WITHOUT_METADATA)
            return
        yield from repair_partitions(client, operator)
        yield from _release_held_partitions(client, operator, model)
        yield from wait_until(lambda: not _health_problem(operator), patience_ms)
        yield from _give_up_gaps(client, operator)
        problem = _health_problem(operator) or (yield from _try_requests(client, operator, patience_ms))
        # The requests may have revealed more damage.
        problem = problem or _health_problem(operator)
        if not problem:
            # Background work, such as the load of a coordinator or an upload, must end too. This raises if it does not.
            yield from map(Sleep, pauses_until_work_ends(operator.hosts))
            client.world.count(IN_SERVICE)
            return
    raise Violation("ServiceReturns", f"after {ROUNDS_MAX} rounds of repairs, {problem}")


def _release_held_partitions(client: Client, operator: Operator, model: Model) -> Program:
    """Run `odradek topic keep-local` for each partition that `odradek cluster health` reports as held by a conflict
    with its bucket. That may give up the records before the leader's local start."""
    for host in operator.brokers:
        if host.node is None or (tiering := TIERING.if_loaded(host.node.broker)) is None:
            continue
        replicas = host.node.broker.replicas.by_partition
        for leader in [replicas[held.partition] for held in tiering.reconciler.held()]:
            partition, local_start = (leader.name, leader.partition.partition), leader.log.start
            # The checkers of deleted segments must know that a client has requested this.
            model.deletions[partition] = max(local_start, model.deletions.get(partition, 0))
            if (yield from client.reached(host.name)):
                operator.did("held partitions released", host.name)
                yield from client.request(messages.delete_records(partition, KEEP_LOCAL), at=host.name)


def _leaders_with_held_gaps(operator: Operator) -> list[tuple[Host, Leader]]:
    """Return the leaders for which `odradek cluster health` reports a gap that another replica may be able to fill."""
    leaders = []
    for host in operator.brokers:
        if host.node is not None and (gate := GATE.if_loaded(host.node.broker)) is not None:
            replicas = host.node.broker.replicas.by_partition
            held = [replicas.get(partition) for partition, watch in gate.watches.items() if watch.gaps.disputed]
            leaders += [(host, replica) for replica in held if isinstance(replica, Leader)]
    return leaders


def _give_up_gaps(client: Client, operator: Operator) -> Program:
    """Run `odradek topic keep-local` for each leader whose gap no replica has filled, although the operator has waited.
    That is right only if no intact replica has all records, so the others are left to fail the run."""
    for host, leader in _leaders_with_held_gaps(operator):
        if not _is_fillable(operator, host, leader) and (yield from client.reached(host.name)):
            operator.did("gaps given up", host.name)
            operator.evidence.gaps_given_up(host, leader.log.name)
            partition = (leader.name, leader.partition.partition)
            yield from client.request(messages.delete_records(partition, KEEP_LOCAL), at=host.name)


def _is_fillable(operator: Operator, leading: Host, leader: Leader) -> bool:
    """Return whether the disk of a replica in sync has all records of the leader's disk, and more."""

    def records_on(host: Host) -> set[StoredRecord]:
        return {record for record in intact(host.disk, leader.log.name) if record.offset >= leader.log.start}

    in_sync = [host for host in operator.brokers if host.plan.node_id in leader.isr and host is not leading]
    return any(records_on(leading) < records_on(host) for host in in_sync)


def _health_problem(operator: Operator) -> str:
    """Return the first reason why the cluster is not healthy, or an empty string if it is."""
    for host in operator.brokers:
        if host.node is not None and host.ready:
            for replica in host.node.broker.replicas.by_log.values():
                if replica.log.quarantined:
                    return f"{replica.log.name} is in quarantine on {host.name}"
    for host, leader in _leaders_with_held_gaps(operator):
        return f"{leader.log.name} has a gap on its leader {host.name}, which another replica may be able to fill"
    return unsettled(operator.hosts, ())


def _try_requests(client: Client, operator: Operator, patience_ms: int) -> Generator[ClientOperation, Any, str]:
    """Use the cluster as a client does. Return the first task that did not succeed within `patience_ms`, or an empty
    string if all did."""
    if not (yield from _run_with_timeout(setup(client, (NEW_TOPIC,)), client, patience_ms)):
        return "no topic can be created"
    image = operator.metadata()
    if image is None:
        return "there is no active controller"
    partitions = [(topic.name, index) for topic, index, _ in image.partitions() if topic.name not in INTERNAL_TOPICS]
    for topic, index in partitions:
        if not (yield from _run_with_timeout(_write_and_read(client, (topic, index)), client, patience_ms)):
            return f"{topic}-{index} does not serve a new record: {client.activity}"
    if not (yield from _run_with_timeout(_commit_offset(client), client, patience_ms)):
        return f"no offset can be committed: {client.activity}"
    return ""


def _run_with_timeout(program: Program, client: Client, timeout_ms: int) -> Generator[ClientOperation, Any, bool]:
    """Run a program that may retry for ever, and return whether it has finished. After the timeout, it begins no
    further operation. `client.activity` then says what it was doing."""
    client.activity = "no request was sent"
    deadline = client.world.now + timeout_ms * MS
    result = None
    while True:
        try:
            operation = program.send(result)
        except StopIteration:
            return True
        if client.world.now > deadline:
            return False
        result = yield operation


def _write_and_read(client: Client, partition: NamedPartition) -> Program:
    """Write a record with `acks=all`, and fetch it from the offset that was acknowledged. Retry until that works."""
    payload = Payload(f"{client.name}-{client.world.now}", 0)
    batch = messages.batch([payload], [EPOCH_WALL_MS + client.world.now // MS], key=b"probe")
    while True:
        node = yield from client.leader(partition)
        request = messages.produce(partition, batch, acks=-1)
        response = yield from client.request(request, version=messages.BY_NAME, at=node)
        result = None if response is None else messages.produced(response)
        client.activity = f"Produce gets {'no response' if result is None else ErrorCode(result.error_code).name}"
        if result is not None and result.error_code == ErrorCode.NONE:
            client.activity = f"Fetch does not return offset {result.base_offset}"
            if (yield from _text_at(client, node, partition, result.base_offset)) == payload.text:
                return
        client.metadata.forget(partition)
        yield client.pause()


def _text_at(
    client: Client, node: str, partition: NamedPartition, offset: int
) -> Generator[ClientOperation, Any, str | None]:
    """Return the text of the record at an offset, or None if the node does not serve it."""
    request = messages.fetch([(partition, FetchPosition(offset))], LIMITS)
    response = yield from client.request(request, version=messages.BY_NAME, at=node)
    if response is None or not response.responses:
        return None
    records = messages.texts(response.responses[0].partitions[0].records or b"", offset)
    return next((text for record_offset, _, _, text in records if record_offset == offset), None)


def _commit_offset(client: Client) -> Program:
    """Commit an offset of the new topic, without being a member of the group. Retry until that works."""
    request = messages.commit(Membership(GROUP, "", -1), {(NEW_TOPIC.name, 0): 0})
    while True:
        node = yield from client.coordinator(GROUP)
        response = yield from client.request(request, version=9, at=node)
        code = None if response is None else ErrorCode(response.topics[0].partitions[0].error_code)
        if code is ErrorCode.NONE:
            return
        client.activity = f"OffsetCommit gets {'no response' if code is None else code.name}"
        client.coordinators.pop(GROUP, None)
        yield client.pause()
