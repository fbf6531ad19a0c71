"""The workload `trash` writes to a topic, deletes it and restores it, again and again during the faults.

`RestoreIsComplete`: the topic can be restored, and a partition for which the restore reports no gap has every record
that was acknowledged. At the end, the account reads these records back like those of any other topic, and a group still
has the offset that it committed before a deletion.

A second client shortens the retention of another topic by mistake, and takes that back (`checkers/mistaken_retention`).
It reads what retention has moved to the trash, which must be whole batches with all offsets that the entry names.
"""

from collections.abc import Generator
from functools import partial
from random import Random
from typing import Any, Final

import attrs

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.log.files.trash_names import Reason
from odradek.core.records.batch import check_crc, scan
from odradek.core.wire import trash
from odradek.core.wire.topics import DeleteTopicsRequest, DeleteTopicState
from odradek.sim.checkers import mistaken_retention
from odradek.sim.checkers.model import NamedPartition, Payload
from odradek.sim.clients import messages
from odradek.sim.clients.admins import setup
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program, Sleep
from odradek.sim.clients.contents import codes
from odradek.sim.clients.operators import alteration
from odradek.sim.clients.producer import write_one
from odradek.sim.operating.acts import REQUEST_MS, Operator, wait_until
from odradek.sim.plans.plan import ClientPlan, Plan, TopicPlan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.namesakes import BY_NAME, offsets_may_expire
from odradek.sim.world import Violation
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import chosen

KIND: Final = "undeleter"
TOPIC: Final = TopicPlan(name="undeleted", partitions=2, config={"durability": "sync", "retention.ms": "-1"})
MISTAKER: Final = "mistaker"
SHORTENED: Final = TopicPlan(name="shortened", partitions=1, config=TOPIC.config | {"cleanup.policy": "delete"})
STEADY: Final = TopicPlan(name="steadily-emptied", partitions=1, config=SHORTENED.config | {"retention.bytes": "0"})
ROUNDS: Final = 5
RETENTION_WAIT_MS: Final = 12_000
"""Longer than the time between two checks of retention in any drawn plan."""
RULE: Final = "RestoreIsComplete"
RESTORED: Final = "partitions restored from the trash without a gap"
FIRST_PARTITION: Final = (TOPIC.name, 0)
OFFSET: Final = 1
OFFSET_KEPT: Final = "offsets of restored topics checked"
EXPIRED_READ: Final = "entries of retention read from the trash"


def fits(plan: Plan) -> bool:
    """The workload needs the newest feature level, no loss of committed records, and its own `log.trash.ms`. It loses
    no disk (see `extend`)."""
    return not (plan.beyond or {"deleted-topics", "lost-disks", "operator", "upgrade"} & set(plan.workloads))


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the clients, and let no topic expire when a clock jumps. No disk is lost or fills up, and no machine is gone
    for good, because nothing copies a log in the trash again: the restored partition would rightly wait for ever."""
    faults = tuple(fault for fault in plan.faults if fault.kind not in ("full", "wipe"))
    plan = attrs.evolve(plan, faults=faults, dead=())
    client = ClientPlan(name=KIND, kind=KIND, start_ms=0, ops=ROUNDS, gap_ms=plan.safety_ms // ROUNDS // 3, options={})
    # After few rounds, nodes restart between the last mistake and the removal of its records.
    mistaker = attrs.evolve(client, name=MISTAKER, kind=MISTAKER, ops=chosen(rng, (1, 2, ROUNDS)))
    clients = (*plan.clients, client, mistaker)
    return attrs.evolve(configured(plan, {"log.trash.ms": str(10**12)}, {}), clients=clients)


def attach(run: Simulation) -> None:
    """Register the clients and the checker."""
    offset = KeptOffset(run.operator)
    run.programs[KIND] = partial(_delete_and_restore, operator=run.operator, offset=offset)
    if not offsets_may_expire(run.plan):
        run.final_programs[f"{KIND}-last"] = offset.check
    run.programs[MISTAKER] = partial(_shorten_retention, operator=run.operator)
    run.last_programs.insert(0, (f"{MISTAKER}-last", partial(_await_retention, operator=run.operator)))
    run.watch.others.append(mistaken_retention.MistakenRetention(run.watch.marks, SHORTENED.name, STEADY.name))


def _shorten_retention(client: Client, operator: Operator) -> Program:
    """Write under an unlimited retention and under one of 7 ms in turn. The last change is the mistake."""
    yield from setup(client, (SHORTENED, STEADY))
    while client.more() and not client.final:
        for retention_ms in ("-1", "7"):
            change = alteration(TOPIC_RESOURCE, SHORTENED.name, {"retention.ms": retention_ms})
            yield from client.request(change, REQUEST_MS)
            for topic in (SHORTENED, STEADY):
                yield from write_record(client, operator, (topic.name, 0), b"key")
            yield client.gap()
        yield from _read_expired(client, chosen(client.rng, client.nodes))


def _await_retention(client: Client, operator: Operator) -> Program:
    """Wait until the last mistake has removed records. A node that has restarted since then must still know that it was
    one, and most runs would end before its first check of retention."""

    def is_emptied() -> bool:
        replicas = [host.node.broker.replicas.by_log.values() for host in operator.hosts if host.node and host.ready]
        logs = [replica.log for own in replicas for replica in own if replica.name == SHORTENED.name]
        return all(log.start == log.end or log.config.retention_ms < 0 for log in logs)

    yield from wait_until(is_emptied, RETENTION_WAIT_MS)


def _read_expired(client: Client, node: str) -> Program:
    """Try once to read one entry that retention has made on a broker, as `odradek trash restore` does."""
    if not (yield from client.reached(node)):
        return
    page = yield from client.request(trash.DescribeTrashRequest(), REQUEST_MS, at=node)
    entries = [entry for entry in page.entries if entry.reason == Reason.RETENTION.value] if page else []
    if not entries:
        return
    entry, content = chosen(client.rng, entries), b""
    while True:
        request = trash.DescribeTrashRequest(read_path=entry.path, read_position=len(content))
        response = yield from client.request(request, REQUEST_MS, at=node)
        if response is None or response.error_code in RETRIABLE:
            return
        if not response.content:
            break
        content += response.content
    intact = [header for at, header in scan(content) if check_crc(content, at)]
    offsets = {offset for header in intact for offset in range(header.base_offset, header.next_offset)}
    if entry.topic == SHORTENED.name and not offsets.issuperset(range(entry.first_offset, entry.end_offset)):
        raise Violation(mistaken_retention.RULE, f"{node} returns the offsets {sorted(offsets)} of {entry}: {response}")
    client.world.count(EXPIRED_READ)


class KeptOffset:
    """The committed offset of a group in the topic that is deleted and restored."""

    def __init__(self, operator: Operator) -> None:
        self._operator = operator
        self._is_committed = False

    def commit(self, client: Client) -> Program:
        """Try once to commit the offset, unless that has succeeded. A second commit would hide its loss."""
        if self._is_committed:
            return
        request = messages.commit(messages.Membership(KIND, "", -1), {FIRST_PARTITION: OFFSET})
        response = yield from client.request(request, REQUEST_MS, BY_NAME, (yield from client.coordinator(KIND)))
        self._is_committed = response is not None and not codes(response)
        client.coordinators.pop(KIND, None)

    def check(self, client: Client) -> Program:
        """Read the offset when the cluster has settled. A delayed request may have deleted the topic once more."""
        while self._is_committed and TOPIC.name in self._operator.evidence.image.topics:
            request = messages.fetch_offsets(KIND, [FIRST_PARTITION])
            response = yield from client.request(request, REQUEST_MS, BY_NAME, (yield from client.coordinator(KIND)))
            if response is not None and not codes(response):
                if (kept := messages.offsets_fetched(response)[1][FIRST_PARTITION][1]) != OFFSET:
                    raise Violation(RULE, f"{KIND} has committed the offset {OFFSET}, and has {kept} after a restore")
                client.world.count(OFFSET_KEPT)
                return
            client.coordinators.pop(KIND, None)
            yield client.pause()


def _delete_and_restore(client: Client, operator: Operator, offset: KeptOffset) -> Program:
    yield from setup(client, (TOPIC,))
    acknowledged_ends = [0] * TOPIC.partitions
    while client.more() and not client.final:
        yield client.gap()
        for index in range(TOPIC.partitions):
            end = yield from write_record(client, operator, (TOPIC.name, index), b"key")
            acknowledged_ends[index] = max(acknowledged_ends[index], end)
        yield from offset.commit(client)
        yield from client.request(DeleteTopicsRequest(topics=(DeleteTopicState(name=TOPIC.name),)), REQUEST_MS, 6)
        yield client.gap()
        while TOPIC.name not in operator.evidence.image.topics:
            yield from _restore(client, operator, acknowledged_ends)
            yield Sleep(200)


def write_record(
    client: Client, operator: Operator, partition: NamedPartition, key: bytes
) -> Generator[ClientOperation, Any, int]:
    """Try once to write a record. Return the offset after it if it was acknowledged, and otherwise 0."""
    name, index = partition
    topic = operator.evidence.image.topics.get(name)
    leader = next(
        (host for host in operator.hosts if topic and host.plan.node_id == topic.partitions[index].leader), None
    )
    if leader is None or not (yield from client.reached(leader.name)):
        return 0
    payload = Payload(f"{client.plan.kind}-{client.world.now}", 0)
    return 1 + (yield from write_one(client, leader.name, partition, payload, key, REQUEST_MS))


def _restore(client: Client, operator: Operator, acknowledged_ends: list[int]) -> Program:
    """Try once what `odradek trash restore --execute` does, and check the response."""
    deleted = next((topic for topic in operator.evidence.image.trash.values() if topic.name == TOPIC.name), None)
    if deleted is None:
        raise Violation(RULE, f"the deleted topic {TOPIC.name} is not in the trash")
    topic = trash.RestorableTopic(name=TOPIC.name, deleted_id=deleted.topic_id, deleted_ms=deleted.deleted_at)
    for host in operator.hosts:
        if host.name in client.nodes and (report := (yield from _copies_at(client, host, topic))):
            topic.brokers += (report,)
    response = yield from client.request(trash.RestoreTopicsRequest(topics=(topic,)), REQUEST_MS)
    for partition in response.topics[0].partitions if response else ():
        acknowledged_end = acknowledged_ends[partition.partition_index]
        if not partition.gap:
            client.world.count(RESTORED)
            if partition.end_offset < acknowledged_end:
                raise Violation(RULE, f"{partition} has no gap, but offset {acknowledged_end - 1} was acknowledged")


def _copies_at(
    client: Client, host: Host, topic: trash.RestorableTopic
) -> Generator[ClientOperation, Any, trash.BrokerCopies | None]:
    """Return the copies on one broker, or None if it does not respond or does not know of this deletion yet."""
    if not (yield from client.reached(host.name)):
        return None
    page = yield from client.request(trash.DescribeTrashRequest(), REQUEST_MS, at=host.name)
    deletions = [(known.topic_id, known.deleted_ms) for known in page.topics] if page else []
    if (topic.deleted_id, topic.deleted_ms) not in deletions:
        return None
    copies = [trash.copy_of(entry) for entry in page.entries if entry.restorable and entry.topic_id == topic.deleted_id]
    return trash.BrokerCopies(broker_id=host.plan.node_id, broker_epoch=page.broker_epoch, copies=tuple(copies))
