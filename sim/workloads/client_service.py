"""The part of the workload `lasting-fault` in which the plan's own clients must be served.

The producers, consumers, group members and transactions of the plan go on working for as long as a machine is broken.
That is the last phase with a fault, called the *ending* (`lasting_fault.py`), which first sends some requests of its
own. Then each of these clients forgets its leaders and coordinators, and must complete one operation. What an operation
is depends on the kind of client (`ROLES`). The evidence is the responses that the client receives, so the programs need
not report anything.

Invariant (ClientsAreServed): each such operation succeeds within the 45 s that `docs/reference/limits.md` promises,
plus the client's request timeout. It is excused only if it needs a broken link, or if the healthy nodes lack something
that it needs, such as a majority or enough replicas (`operating/needs.py`).
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

import attrs

from odradek.core.controller.state.names import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.types import MS, Instant
from odradek.core.wire.transactions import EndTxnRequest
from odradek.sim.clients import compacted_topics, mixed_members, stream_threads
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.clients.contents import codes
from odradek.sim.clients.options import PRODUCERS, options_of
from odradek.sim.operating.acts import POLL_MS
from odradek.sim.operating.needs import LACKING_MS
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import innocent, mixed, shares, streams, transactions, user_rights
from odradek.sim.workloads.ordinary_day import UNTIL_THE_END
from odradek.sim.world import Violation

RULE: Final = "ClientsAreServed"
COUNTER: Final = "ending: clients "
SERVED: Final = COUNTER + "served"
EXCUSED: Final = COUNTER + "excused for lack of "
NOT_JUDGED: Final = COUNTER + "not judged for "

OPERATION_MS: Final = 30_000
"""The least time that the clients get, even if the ending's own requests have used up that of the promise. It covers a
stall that a client has already begun, and a rebalance."""
LOOKUP_MS: Final = 2000
"""How often a client that is not served yet looks up its leaders and coordinators. A node that is cut off may keep its
old roles without any error."""
OWN_TIMEOUTS: Final = ("session_ms", "rebalance_ms", "timeout_ms")
"""The options with the times after which a coordinator rightly evicts a member, or aborts a transaction."""


class Role(NamedTuple):
    """What one kind of client must get done."""

    steps: Sequence[str]
    """The APIs that must succeed, in this order. Alternatives are joined by `|`. EndTxn must be a commit."""
    topics: Sequence[str] = ()
    """The topics that the client needs, beyond those in its options."""
    network_messages: int = 20
    """The client is meant to succeed only if each of its `OWN_TIMEOUTS` has time for this many slow messages in a row,
    which is ample for one operation with its connections and look-ups."""
    must_be_hurried: bool = True
    """Whether `Client.hurry` must be called to stop the client's pauses and misbehaviour. The other clients succeed
    soon without that, and their programs would take it for the end of the faults."""
    needs_every_link: bool = False
    """Whether any broker may have to reach any other for it, which is not promised while a link is broken."""


PRODUCING: Final = Role(["Produce"])
FETCHING: Final = Role(["Fetch"])
TRANSACTING: Final = Role(["Produce", "EndTxn"], [TRANSACTIONS_TOPIC], needs_every_link=True)
COMMITTING: Final = Role(["OffsetCommit"], [OFFSETS_TOPIC])
COPYING: Final = Role(
    ["Fetch", "Produce", "TxnOffsetCommit", "EndTxn"],
    [*transactions.TOPICS, TRANSACTIONS_TOPIC, OFFSETS_TOPIC],
    network_messages=40,
    needs_every_link=True,
)
TABLES: Final = (compacted_topics.TABLE[0], compacted_topics.WINDOW[0])
ROLES: Final[dict[str, Role]] = {
    **dict.fromkeys(PRODUCERS, PRODUCING),
    "consumer": FETCHING,
    "member": Role(["JoinGroup", "SyncGroup", "Heartbeat"], [OFFSETS_TOPIC]),
    "committer": COMMITTING,
    "source": TRANSACTING._replace(topics=[*transactions.TOPICS, TRANSACTIONS_TOPIC]),
    "copier": COPYING,
    "observer": FETCHING._replace(topics=[*transactions.TOPICS, OFFSETS_TOPIC]),
    "table-writer": PRODUCING._replace(topics=TABLES),
    "table-keeper": PRODUCING._replace(topics=TABLES),
    mixed.KIND: Role(
        ["ConsumerGroupHeartbeat|SyncGroup|Heartbeat"], [*mixed_members.TOPICS, OFFSETS_TOPIC], must_be_hurried=False
    ),
    streams.KIND: Role(["StreamsGroupHeartbeat"], [*stream_threads.SOURCES, OFFSETS_TOPIC], must_be_hurried=False),
    shares.KIND: Role(
        ["ShareFetch"], [shares.TOPIC, SHARE_STATE_TOPIC, OFFSETS_TOPIC], must_be_hurried=False, needs_every_link=True
    ),
    innocent.PRODUCER: PRODUCING._replace(must_be_hurried=False),
    innocent.CONSUMER: FETCHING._replace(must_be_hurried=False),
}
"""The role of each kind of client that is judged. A standard producer with a transactional id is `TRANSACTING`.
The reader of compacted topics has none, because it looks up no leader, and tries random nodes and offsets."""


class Outage(NamedTuple):
    """What the ending knows about the broken machine when it turns to the plan's clients."""

    description: str
    is_one_link: bool
    lacking: Callable[[str], str]
    """Returns what the healthy nodes lack in order to serve a topic."""
    had_all_at: Instant
    """When they last had all that a request of the ending needed."""
    deadline: Callable[[], Instant]
    """Returns when the promised time is over."""


@attrs.define(eq=False)
class Demand:
    """One operation for which the ending waits."""

    role: Role
    clients: Sequence[Client]
    """The clients whose responses count. There are several if only one of them may have the work."""
    hurried: Sequence[Client]
    """The clients that must keep going for the operation to succeed."""
    had_all_at: Instant
    """When the healthy nodes last had all that the operation needs."""
    steps_done: int = 0
    last_request: str = "none was sent"
    """The latest request of the clients and its outcome, for the message of a failure."""

    @property
    def topics(self) -> list[str]:
        """All topics that the operation needs."""
        return [*[topic for topic, _ in options_of(self.clients[0].plan).topics], *self.role.topics]

    @property
    def next_apis(self) -> list[str]:
        """The APIs of which one must succeed next; none if the operation is complete."""
        return self.role.steps[self.steps_done].split("|") if self.steps_done < len(self.role.steps) else []


class ClientService:
    """This class keeps the clients of one run at work, and judges whether they are served while a machine is broken."""

    def __init__(self, run: Simulation) -> None:
        self._world = run.world
        self._operator = run.operator
        self._message_ms = int(run.plan.net["delay_us_max"]) // 1000
        # The clients that reassign partitions or change voters have finished before the machine breaks.
        self._clients = [client for client in run.clients if client.plan.kind in ROLES and client not in run.disturbers]
        self._acl_admins = [client for client in run.clients if client.plan.kind == user_rights.KIND]
        """The clients that grant rights, without which others are not served."""
        self._demands: list[Demand] = []
        self._sharing: set[str] = set()
        """The members of a share group that have begun to fetch. Before that, they wait for every broker."""
        for client in self._clients:
            client.left = UNTIL_THE_END  # The number of its remaining operations.
        run.response_checks.append(self._observe)

    def fault_began(self) -> None:
        """Let the clients send their look-ups to the healthy brokers."""
        healthy = tuple(host.name for host in self._operator.brokers if host not in self._operator.broken)
        for client in (*self._clients, *self._acl_admins):
            client.bootstrap_nodes = healthy

    def fault_ended(self) -> None:
        """Let the clients use every broker again."""
        for client in (*self._clients, *self._acl_admins):
            client.bootstrap_nodes = ()

    def wait(self, outage: Outage) -> Program:
        """Wait until each client is served or excused."""
        world = self._world
        began = next_lookup = world.now
        self._demands = [demand for demand in self._all_demands(outage.had_all_at) if self._is_judged(demand, outage)]
        while self._demands:
            self._hurry_only([client for demand in self._demands for client in demand.hurried])
            if world.now >= next_lookup:
                next_lookup = world.now + LOOKUP_MS * MS
                for demand in self._demands:
                    for client in (*demand.clients, *demand.hurried):
                        client.expire_lookups()
            yield Sleep(POLL_MS)
            due = max(outage.deadline(), began + OPERATION_MS * MS)
            self._demands = [demand for demand in self._demands if self._stays_open(demand, outage, due)]
        self._hurry_only([])

    def _all_demands(self, had_all_at: Instant) -> list[Demand]:
        """Return a demand for each client. Static members with one instance id fence each other, so they have one
        together. So have the copiers, and all members of the classic group for a commit."""
        by_identity: dict[tuple[str, str], list[Client]] = {}
        for client in self._clients:
            identity = client.plan.options.get("instance") or client.name
            by_identity.setdefault((client.plan.kind, identity), []).append(client)
        demands = []
        for clients in by_identity.values():
            plan = clients[0].plan
            role = TRANSACTING if plan.kind in PRODUCERS and options_of(plan).transactional_id else ROLES[plan.kind]
            if role is not COPYING:
                demands.append(Demand(role, clients, clients if role.must_be_hurried else [], had_all_at))
        if members := self._of_kind("member"):
            demands.append(Demand(COMMITTING, members, members, had_all_at))
        if copiers := self._of_kind("copier"):
            # Two hurried copiers with one transactional id would fence each other for ever.
            hurried = copiers if "group" in copiers[0].plan.options else copiers[:1]
            if sources := self._of_kind("source"):
                demands.append(Demand(COPYING, copiers, [*hurried, *sources], had_all_at))
        return demands

    def _of_kind(self, kind: str) -> list[Client]:
        return [client for client in self._clients if client.plan.kind == kind]

    def _is_judged(self, demand: Demand, outage: Outage) -> bool:
        """Return whether an operation is meant to succeed. If it is not, count the reason."""
        first = demand.clients[0]
        options = [client.plan.options for client in (*demand.clients, *demand.hurried)]
        timeouts_ms = [own[name] for own in options for name in OWN_TIMEOUTS if name in own]
        if any(timeout_ms < demand.role.network_messages * self._message_ms for timeout_ms in timeouts_ms):
            self._world.count(NOT_JUDGED + "short timeouts")
        elif options_of(first.plan).acks == 0:
            self._world.count(NOT_JUDGED + "acks=0")
        elif first.plan.kind == shares.KIND and first.name not in self._sharing:
            self._world.count(NOT_JUDGED + "a late start")
        elif outage.is_one_link and demand.role.needs_every_link:
            self._world.count(EXCUSED + "a link")
        else:
            return True
        return False

    def _hurry_only(self, wanted: list[Client]) -> None:
        for client in self._clients:
            if client in wanted and not client.is_hurried:
                client.hurry()
            elif client.is_hurried and client not in wanted:
                client.relax()

    def _stays_open(self, demand: Demand, outage: Outage, due: Instant) -> bool:
        """Count a demand that is served or excused, and return whether it is neither. A late one raises Violation."""
        now = self._world.now
        if not demand.next_apis:
            self._world.count(SERVED)
            return False
        if lacked := next(filter(None, map(outage.lacking, demand.topics)), ""):
            is_excused = now >= demand.had_all_at + LACKING_MS * MS
            if is_excused:
                self._world.count(EXCUSED + lacked)
            return not is_excused
        demand.had_all_at = now
        if now > due + max(client.longest_timeout_ms for client in demand.clients) * MS:
            who = " or ".join(client.name for client in demand.clients)
            what = f"no {' or '.join(demand.next_apis)} of {who} succeeds during the fault '{outage.description}'"
            raise Violation(RULE, f"{what}; the last request: {demand.last_request}")
        return True

    def _observe(self, client: Client, node: str, request: Any) -> Callable[[Any], bool] | None:
        """This is a `ResponseCheck`. Only the requests that are sent while a demand is open count for it."""
        api = type(request).__name__.removesuffix("Request")
        if api == "ShareFetch":
            self._sharing.add(client.name)
        demands = [demand for demand in self._demands if client in demand.clients]
        for demand in demands:
            demand.last_request = f"{api} to {node}, without a response so far"
        if not demands or (isinstance(request, EndTxnRequest) and not request.committed):
            return None
        return partial(self._on_response, demands, node, api)

    def _on_response(self, demands: list[Demand], node: str, api: str, response: Any) -> bool:
        """Count a success for the demands. Returns True, which passes the response on to the client."""
        errors = [ErrorCode(code).name for code in sorted(codes(response))]
        for demand in demands:
            demand.last_request = f"{api} to {node}, with {' and '.join(errors) or 'no error'}"
            is_last_step = demand.steps_done == len(demand.role.steps) - 1
            if api in demand.next_apis and not errors and not (is_last_step and self._is_replaced(node)):
                demand.steps_done += 1
        return True

    def _is_replaced(self, node: str) -> bool:
        """Return whether a node is broken, and has lost all its partitions. Its responses may be out of date."""
        broken_ids = [host.plan.node_id for host in self._operator.broken if host.name == node]
        partitions = self._operator.evidence.image.partitions()
        return bool(broken_ids) and all(state.leader not in broken_ids for _, _, state in partitions)
