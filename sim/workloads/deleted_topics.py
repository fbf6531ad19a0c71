"""The workload `deleted-topics` creates, fills, deletes and erases a topic, again and again during the faults.

All these topics have the same name. At the end, `checkers/deleted_topics.py` must find no record of the erased ones on
any disk. The last topic is not deleted, and its records must be read back like all acknowledged ones.
"""

from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.core.types import MS, TopicId
from odradek.core.wire.topics import DeleteTopicsRequest, DeleteTopicState
from odradek.core.wire.trash import EmptyTrashRequest
from odradek.sim.checkers.deleted_topics import ERASURE_MS, RULE, ErasedTopics, files_with, mark
from odradek.sim.clients.admins import setup
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.operating.acts import REQUEST_MS, Operator
from odradek.sim.plans.plan import ClientPlan, Plan, TopicPlan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.trash import write_record
from odradek.sim.world import Violation

KIND: Final = "eraser"
TOPIC: Final = TopicPlan(name="erased", partitions=2, config={"durability": "sync", "retention.ms": "-1"})
ROUNDS: Final = 4
RECORDS_PER_ROUND: Final = 6
POLL_MS: Final = 500
NEVER_MS: Final = 10**12
SEARCHED: Final = "erased records searched on the disks"


def fits(plan: Plan) -> bool:
    """The workload needs the newest feature level, and metadata that forgets nothing."""
    return not (plan.beyond or {"operator", "upgrade"} & set(plan.workloads))


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the client. Deleted topics are erased either at once or on request, so that the result depends on no clock.
    Most plans send every commit through the journal, so that the journal has records to erase too."""
    keeps = rng.random() < 0.5
    gap_ms = plan.safety_ms // ROUNDS // 4
    client = ClientPlan(name=KIND, kind=KIND, start_ms=0, ops=ROUNDS, gap_ms=gap_ms, options={"keeps": keeps})
    limits = {"direct_sync_files": 0} if rng.random() < 0.7 else {}
    plan = configured(plan, {"log.trash.ms": str(NEVER_MS if keeps else 0)}, limits)
    return attrs.evolve(plan, clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Register the client, the checker, and the search at the end."""
    keeps = any(client.options["keeps"] for client in run.plan.clients if client.kind == KIND)
    erased_topics = ErasedTopics(keeps)
    run.watch.others.append(erased_topics)
    run.programs[KIND] = partial(_write_and_erase, operator=run.operator)
    run.last_programs.append(("searcher", partial(_search_disks, operator=run.operator, erased_topics=erased_topics)))


def _write_and_erase(client: Client, operator: Operator) -> Program:
    while True:
        yield from setup(client, (TOPIC,))
        for number in range(RECORDS_PER_ROUND):
            yield from write_record(client, operator, (TOPIC.name, number % TOPIC.partitions), mark(client.world.now))
        topic = operator.evidence.image.topics.get(TOPIC.name)
        if not client.more() or client.final:
            return
        yield client.gap()
        if topic is not None:  # It is deleted by its id, because a late request must not delete the next topic.
            deletion = DeleteTopicsRequest(topics=(DeleteTopicState(name=None, topic_id=topic.topic_id),))
            yield from client.request(deletion, REQUEST_MS, 6)
            yield client.gap()
            yield from client.request(EmptyTrashRequest(topic_ids=(topic.topic_id,)), REQUEST_MS)


def _search_disks(client: Client, operator: Operator, erased_topics: ErasedTopics) -> Program:
    """Wait until no running node has an erased record. Raises `Violation` after `ERASURE_MS`."""
    image = operator.evidence.image
    erased = [topic for topic in erased_topics.topics if topic not in image.topics_by_id and topic not in image.trash]
    marks = erased_topics.marks_of(erased)
    client.world.count(SEARCHED, len(marks))
    end = client.world.now + ERASURE_MS * MS
    for host in operator.hosts:
        missed: list[TopicId] = [topic for topic in erased if topic in erased_topics.missed.get(host.name, ())]
        while host.node is not None and (files := files_with(host.disk, marks)):
            if client.world.now > end:
                raise Violation(RULE, f"{host.name} still has records of an erased topic in {', '.join(files)}")
            if missed and (yield from client.reached(host.name)):
                request = EmptyTrashRequest(paths=tuple(topic.hex() for topic in missed))
                yield from client.request(request, REQUEST_MS, at=host.name)
            yield Sleep(POLL_MS)
