"""The workload `noted-clients` adds clients that read the nodes' notes about clients, and the writers of topics.

Most notes come from the plan's own clients and faults.  A *troubled* client adds some: it reads beyond the end of a
partition, sends a batch that is none, reads a forbidden topic, and resets the offsets of its group.  Most plans get an
authorizer, and with it three more readers: a colleague of that client, another team that reads the same topic, and a
user without any right.

Invariant: what a node shows is true, and is shown only with the right (`checkers/noted_causes.py`).  A node that has
refused the troubled client has a note about it, and one that has acknowledged a batch names its writer
(`IncidentsAreNoted`).
"""

import json
from collections.abc import Callable, Generator
from random import Random
from typing import Any, Final

import attrs

from odradek.core.base.client_notes import NoteKind
from odradek.core.connections.writers import WRITERS_PER_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.replica.topic import Topic
from odradek.core.security.acl import Acl, Operation, PatternType, Permission, ResourceType
from odradek.core.wire.group_history import DescribeGroupHistoryRequest
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.core.wire.produce import ProduceRequest
from odradek.sim.checkers.noted_causes import Fields, NotedCauses, check_rights
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, ClientOperation, Program
from odradek.sim.clients.contents import codes
from odradek.sim.plans.plan import USER, ClientPlan, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import access, acls, user_rights
from odradek.sim.world import Violation
from odradek.sim.world.randomness import chosen

TROUBLED, READER, GRANTOR = "troubled", "note-reader", "note-grantor"
COLLEAGUE, OTHER_TEAM, STRANGER = "colleague", "other-team", "stranger"
GROUP, OTHER_GROUP = "troubled-group", "other-group"
FORBIDDEN_TOPIC: Final = "forbidden"
FAR_OFFSET: Final = 10**9
OPERATIONS: Final = 15
SHARE_WITH_AUTHORIZER: Final = 0.7

NOTED: Final = "IncidentsAreNoted"
NOTES_JUDGED: Final = "notes about clients judged"
WRITERS_JUDGED: Final = "writers of topics judged"
RIGHTS_JUDGED: Final = "responses with notes judged by their reader's rights"
INCIDENTS_FOUND: Final = "incidents found in the notes"


def fits(plan: Plan) -> bool:
    """Return whether the plan has no fault that may destroy users and ACLs, and no node that may ignore them."""
    return not plan.beyond and "forgotten-authorizer" not in plan.workloads


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the troubled client and the readers, and mostly an authorizer."""
    if rng.random() < SHARE_WITH_AUTHORIZER:
        plan = user_rights.with_authorizer(plan)
    has_users = "authorizer.class.name" in plan.nodes[0].lives[0].config and "least-rights" not in plan.workloads

    def client(name: str, kind: str, *, is_user: bool) -> ClientPlan:
        gap_ms = max(1, plan.safety_ms // OPERATIONS)
        options = {USER: name} if is_user else {}
        return ClientPlan(name=name, kind=kind, start_ms=1000, ops=OPERATIONS, gap_ms=gap_ms, options=options)

    clients = [client(TROUBLED, TROUBLED, is_user=has_users), client(READER, READER, is_user=False)]
    if has_users:
        clients += [client(name, READER, is_user=True) for name in (COLLEAGUE, OTHER_TEAM, STRANGER)]
        clients.append(ClientPlan(name=GRANTOR, kind=GRANTOR, start_ms=0, ops=1, gap_ms=50, options={}))
    return attrs.evolve(plan, clients=(*plan.clients, *clients))


def attach(run: Simulation) -> None:
    """Register the programs and the checks."""
    readers = NoteReaders(run)
    run.watch.others.append(readers.causes)
    if not {"access", "logins"} & set(run.plan.workloads):
        run.watch.others.append(access.Principals(run.plan))
    run.response_checks.append(readers.watch_produce)
    run.programs |= {TROUBLED: readers.troubled, READER: readers.reader, GRANTOR: readers.grantor}


def _acls(topic: str) -> list[Acl]:
    rights = [
        (TROUBLED, Operation.READ, ResourceType.TOPIC, topic),
        (TROUBLED, Operation.WRITE, ResourceType.TOPIC, topic),
        (TROUBLED, Operation.READ, ResourceType.GROUP, GROUP),
        (COLLEAGUE, Operation.DESCRIBE, ResourceType.TOPIC, topic),
        (COLLEAGUE, Operation.DESCRIBE, ResourceType.GROUP, GROUP),
        (OTHER_TEAM, Operation.READ, ResourceType.TOPIC, topic),
        (OTHER_TEAM, Operation.READ, ResourceType.GROUP, OTHER_GROUP),
    ]
    return [
        Acl(resource, name, PatternType.LITERAL, f"User:{user}", "*", operation, Permission.ALLOW)
        for user, operation, resource, name in rights
    ]


class NoteReaders:
    """This class has the programs of the workload."""

    def __init__(self, run: Simulation) -> None:
        self.run = run
        self.causes = NotedCauses(run.hosts)
        self.topic = run.plan.topics[0].name
        self.acknowledged: dict[str, tuple[Topic | None, dict[str, None]]] = {}
        """For each node, its present object for `topic`, and the client ids whose batches that object has taken."""

    def grantor(self, client: Client) -> Program:
        """Create the ACLs of the workload's users."""
        while not (yield from acls.created(client, _acls(self.topic))):
            yield client.pause()

    def reader(self, client: Client) -> Program:
        """Read the notes of any node, or those that come with the history of the troubled client's group."""
        groups = [
            client_plan.options["group"] for client_plan in self.run.plan.clients if "group" in client_plan.options
        ]
        while client.more():
            yield client.gap()
            node = chosen(client.rng, client.nodes)
            if not (yield from client.reached(node)):
                continue
            served_topic, writers = self._acknowledged_by(node)
            document = yield from self._read(client, node, (GROUP, OTHER_GROUP, *dict.fromkeys(groups)))
            if document is not None and USER not in client.plan.options and served_topic is self._topic_at(node):
                self._check_writers_named(node, writers, document)
            response = yield from client.request(DescribeGroupHistoryRequest(group_id=GROUP), at=node)
            if response is not None and response.history:
                self._judge(client, node, (GROUP,), json.loads(bytes(response.history)))

    def troubled(self, client: Client) -> Program:
        """Cause an incident at any node, and look for its note on the same connection."""
        partition = (self.topic, 0)
        limits = messages.FetchLimits(0, 0, 100)
        while client.more():
            yield client.gap()
            far = messages.FetchPosition(FAR_OFFSET + client.left)
            commit = messages.commit(messages.Membership(GROUP, "", -1, None), {partition: client.left % 2})
            incidents = [
                (messages.fetch([(partition, far)], limits), ErrorCode.OFFSET_OUT_OF_RANGE, NoteKind.READ_BEYOND_END),
                (messages.produce(partition, b"", -1), ErrorCode.INVALID_RECORD, NoteKind.RECORDS_REJECTED),
                (messages.fetch([((FORBIDDEN_TOPIC, 0), far)], limits), None, None),
            ]
            request, error, kind = chosen(client.rng, incidents)
            for node in client.nodes:
                if not (yield from client.reached(node)):
                    continue
                channel = client.channels[node]
                yield from client.request(commit, version=9, at=node)
                response = yield from client.request(request, version=acls.BY_NAME, at=node)
                if response is not None and kind is not None and error in codes(response):
                    document = yield from self._read(client, node, ())
                    if document is not None and client.channels.get(node) is channel:
                        self._check_noted(client, node, kind, document)

    def _read(
        self, client: Client, node: str, groups: tuple[str, ...]
    ) -> Generator[ClientOperation, Any, Fields | None]:
        request = DescribeNodeStateRequest(about_clients=True, groups=groups, include_writers=True)
        response = yield from client.request(request, at=node)
        if response is None:
            return None
        if response.error_code:
            raise Violation(NOTED, f"{node} refuses the notes to {client.name} with the error {response.error_code}")
        document: Fields = json.loads(bytes(response.state))
        self._judge(client, node, groups, document)
        return document

    def _judge(self, client: Client, node: str, groups: tuple[str, ...], document: Fields) -> None:
        for note in document["notes"]:
            self.causes.check_note(node, note)
            client.world.count(NOTES_JUDGED)
        for writer in document.get("writers", ()):
            self.causes.check_writer(node, writer)
            client.world.count(WRITERS_JUDGED)
        if USER in client.plan.options:
            check_rights(f"User:{client.name}", groups, document, self._has_right)
            client.world.count(RIGHTS_JUDGED)

    def _has_right(self, principal: str, operation: Operation, resource: ResourceType, name: str) -> bool:
        """Return whether a principal has ever been allowed an operation by an ACL.  A super user has no ACLs, and so
        belongs to no team."""
        return acls.allows(list(self.causes.allowed), resource, name, operation, principal.removeprefix("User:"))

    # What a node must show ---------------------------------------------------------------------------------------

    def _check_noted(self, client: Client, node: str, kind: NoteKind, document: Fields) -> None:
        if any(note["kind"] == kind and note["client_id"] == client.client_id for note in document["notes"]):
            client.world.count(INCIDENTS_FOUND)
        elif "acls" not in self.run.plan.workloads:  # That workload may deny everybody the topic meanwhile.
            raise Violation(NOTED, f"{node} has just refused {client.name}, and has no note of the kind {kind}")

    def _topic_at(self, name: str) -> Topic | None:
        node = self.run.hosts[name].node
        return None if node is None else node.broker.topics.get(self.topic)

    def _acknowledged_by(self, node: str) -> tuple[Topic | None, list[str]]:
        """Return a node's object for the topic, and the client ids whose batches it has acknowledged so far."""
        topic, client_ids = self.acknowledged.get(node, (None, {}))
        return topic, list(client_ids)

    def watch_produce(self, client: Client, node: str, request: Any) -> Callable[[Any], bool] | None:
        """This is a `ResponseCheck`. It records whose batches for the topic a process has acknowledged."""
        topic = self._topic_at(node) if isinstance(request, ProduceRequest) and node in self.run.hosts else None
        if topic is None:
            return None

        def judge(response: Any) -> bool:
            of_topic = [data for data in response.responses if topic.name == data.name or topic.id == data.topic_id]
            results = [result for data in of_topic for result in data.partition_responses]
            if topic is self._topic_at(node) and any(not result.error_code for result in results):
                if self.acknowledged.get(node, (None,))[0] is not topic:
                    self.acknowledged[node] = (topic, {})
                self.acknowledged[node][1][client.client_id] = None
            return True

        return judge

    def _check_writers_named(self, node: str, client_ids: list[str], document: Fields) -> None:
        named = [writer["client_id"] for writer in document["writers"] if writer["topic"] == self.topic]
        missing = [client_id for client_id in client_ids if client_id not in named]
        if missing and len(named) < WRITERS_PER_TOPIC // 2:
            raise Violation(NOTED, f"{node} has acknowledged batches of {missing}, and names only the writers {named}")
