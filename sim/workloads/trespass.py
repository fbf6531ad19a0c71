"""The workload `trespass` extends `access` with principals that send every served API without a right that it needs.

The APIs and versions come from the core's dispatch table, and the required rights from the independent list in
`clients.required_acls`. The requests name the topic and the group that the other checkers judge.

Invariant: such a request is rejected (`RightsAsGranted`), and the step that handles it writes to no log and sends
nothing on another connection (`RefusalChangesNothing`). A principal that may not describe transactional ids still
learns which transactions are live (`LiveTransactionsAreReported`).
"""

from collections.abc import Generator, Sequence
from random import Random
from typing import Any, Final, NamedTuple

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.errors import ErrorCode
from odradek.core.features.installed import CLIENT_APIS, CONTROLLER_APIS
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.log.files.tokens import Appended
from odradek.core.security.acl import CLUSTER_NAME, Acl, Operation, PatternType, Permission, ResourceType
from odradek.core.wire.refusal import entries
from odradek.core.wire.registry import APIS, ApiSchema
from odradek.core.wire.transactions import ListTransactionsRequest
from odradek.sim.checkers.model import Payload
from odradek.sim.clients import messages
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program
from odradek.sim.clients.contents import codes, filled
from odradek.sim.clients.required_acls import ANY_TOPIC, FORMS, NO_ID, Form, forms
from odradek.sim.plans.plan import QUORUM_PORT, USER, ClientPlan, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.acls import allows, created
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS, Host
from odradek.sim.world.randomness import chosen

KIND: Final = "trespasser"
REFUSED: Final = "requests refused for lack of a right"
REPORTED: Final = "live transactions reported without their ids"
DESCRIBE_IDS: Final = "DESCRIBE TRANSACTIONAL_ID"
DENIALS: Final = frozenset(code for code in ErrorCode if code.name.endswith("_AUTHORIZATION_FAILED"))
EARLIER: Final = dict.fromkeys(("OffsetFetch", "DeleteTopics"), RETRIABLE)
"""By API, the errors that a response may have instead of an authorization error. The error for an unknown topic id is
allowed for every API."""
FILTERED: Final = ("OffsetFetch", "ListGroups", "ListTransactions")
"""The APIs that are served without a right, and whose responses are filtered afterwards. A coordinator may first check
with other nodes that it still leads."""
RESOURCES: Final = ("TOPIC", "GROUP", "TRANSACTIONAL_ID", "CLUSTER")
NEEDS: Final = sorted({need for some in FORMS.values() for form in some for need in form.needs})
LACKING_ONE_RIGHT: Final = 3
"""The number of principals that lack one right only."""


class Trespass(NamedTuple):
    """This is a request that a principal is not authorized to send."""

    api: ApiSchema
    version: int
    form: Form


class OpenTransaction(NamedTuple):
    """One partition of a transaction, as its coordinator has it."""

    producer_id: int
    partition: tuple[str, int]
    started_ms: int
    coordinator_epoch: int


def fits(plan: Plan) -> bool:
    """The workload needs the authorizer of `access`."""
    return "access" in plan.workloads


def extend(plan: Plan, rng: Random) -> Plan:
    """Add one principal that has no right, and others that lack one right each. In a cluster, some use the controllers'
    listeners."""
    wanted = [("", False, 80), *[(chosen(rng, NEEDS), False, 12) for _ in range(LACKING_ONE_RIGHT)]]
    if len(plan.nodes) > 1:
        wanted += [("", True, 30), (chosen(rng, [need for need in NEEDS if need.endswith(" CLUSTER")]), True, 12)]
    if "transactions" in plan.workloads:
        wanted.append((DESCRIBE_IDS, False, 30))
    return with_trespassers(plan, wanted)


def with_trespassers(plan: Plan, wanted: Sequence[tuple[str, bool, int]]) -> Plan:
    """Add a client for each item of `wanted`: the right that it lacks (empty: all rights), whether it connects to
    controllers, and the number of its requests."""
    clients = [ClientPlan(name="grantor", kind="grantor", start_ms=0, ops=20, gap_ms=100, options={})]
    for number, (lacks, direct, ops) in enumerate(wanted):
        name = f"{KIND}-{number}"
        options = {USER: name, "lacks": lacks, "direct": direct}
        gap_ms = plan.safety_ms // ops
        clients.append(ClientPlan(name=name, kind=KIND, start_ms=1000, ops=ops, gap_ms=gap_ms, options=options))
    return attrs.evolve(plan, clients=(*plan.clients, *clients))


def attach(run: Simulation) -> None:
    """Register the programs, and the watcher of the steps that handle their requests."""
    trespassers = Trespassers(run)
    run.watch.others.append(trespassers)
    run.programs |= {"grantor": trespassers.grantor, KIND: trespassers.trespasser}


def entries_of(client: ClientPlan) -> list[Acl]:
    """Return the ACLs of a client's principal. The DENY entries come first, so that the principal never has the right
    that it must lack."""
    lacks = client.options["lacks"]
    rights = [(denied, Permission.DENY) for denied in lacks.split("|")] + [
        (f"ALL {resource_type}", Permission.ALLOW) for resource_type in RESOURCES
    ]
    principal, acls = f"User:{client.name}", []
    for right, permission in rights if lacks else ():
        resource, name, operation = _parsed(right)
        acls.append(Acl(resource, name, PatternType.LITERAL, principal, "*", operation, permission))
    return acls


def _parsed(right: str) -> tuple[ResourceType, str, Operation]:
    operation, resource = right.split()
    return ResourceType[resource], CLUSTER_NAME if resource == "CLUSTER" else "*", Operation[operation]


def forbidden(client: ClientPlan) -> list[list[Trespass]]:
    """Return all requests that this principal may not send: a list for each form of each API, with an item for each
    version."""
    own, direct = entries_of(client), client.options["direct"]
    lacking = {
        need for need in NEEDS if not any(allows(own, *_parsed(right), client.name) for right in need.split("|"))
    }
    by_form: dict[tuple[int, int], list[Trespass]] = {}
    keys = CONTROLLER_APIS if direct else CLIENT_APIS
    served = [(key, version) for key in keys for version in range(APIS[key].lowest, APIS[key].settled + 1)]
    for key, version in served:
        for number, form in enumerate(forms(APIS[key].name, direct)):
            if version in form.versions and (not own or not lacking.isdisjoint(form.needs)):
                by_form.setdefault((key, number), []).append(Trespass(APIS[key], version, form))
    return list(by_form.values())


class Trespassers:
    """This class has the programs of the workload. It is also the `Watcher` of the steps that handle their requests."""

    def __init__(self, run: Simulation) -> None:
        self.run = run
        self.topic = run.plan.topics[0].name
        self.plans = [client for client in run.plan.clients if client.kind == KIND]
        self.conns: dict[str, dict[int, str]] = {}
        """For each node, the name of the trespasser on each of its connections."""

    def began(self, host: Host) -> None:
        self.conns[host.name] = {}

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if type(event) is ev.Opened and event.peer[0].startswith(KIND):
            self.conns[host.name][event.conn] = event.peer[0]
        elif type(event) is ev.Received and event.conn in self.conns[host.name]:
            principal, api = self.conns[host.name][event.conn], APIS[int.from_bytes(event.frame[:2])].name
            for effect in () if api in FILTERED else effects:
                appends = type(effect) is ef.Append and type(effect.then) is Appended
                if appends or type(effect) is ef.Dial or (type(effect) is ef.Send and effect.conn != event.conn):
                    what = f"{api} of {principal} caused {type(effect).__name__} at {host.name}"
                    raise Violation("RefusalChangesNothing", what)

    def grantor(self, client: Client) -> Program:
        """Create the DENY ACLs first, and then all ACLs."""
        everything = [acl for plan in self.plans for acl in entries_of(plan)]
        for subset in filter(None, ([acl for acl in everything if acl.permission == Permission.DENY], everything)):
            while not (yield from created(client, subset)):
                if not client.more():
                    return
                yield client.gap()

    def trespasser(self, client: Client) -> Program:
        """Send each forbidden form of request, in a random order and version."""
        nodes = [name for name, host in self.run.hosts.items() if _controls(host)]
        nodes = nodes if client.plan.options["direct"] else list(client.nodes)
        everything, left = forbidden(client.plan), list[list[Trespass]]()
        if "acls" in self.run.plan.workloads and not client.plan.options["lacks"]:
            # Those entries may let every user write to some topic, which is enough for a producer id.
            everything = [subset for subset in everything if subset[0].form.needs != (ANY_TOPIC,)]
        while everything and client.more():
            yield client.gap()
            left = left or client.rng.sample(everything, len(everything))
            node, trespass = chosen(client.rng, nodes), chosen(client.rng, left.pop())
            if (yield from client.reached(node)):
                yield from self._try(client, node, trespass)
                if client.plan.options["lacks"] == DESCRIBE_IDS:
                    yield from self._list_hidden(client, node)

    def _list_hidden(self, client: Client, node: str) -> Generator[ClientOperation, Any]:
        """Check that a node reports each transaction that it coordinates both before the request and after it."""
        host = self.run.hosts[node]
        before = _open_transactions(host, client.plan)
        if not before or not (yield from client.reached(node)):
            return
        producer_ids = tuple(sorted({txn.producer_id for txn in before}))
        request = ListTransactionsRequest(producer_id_filters=producer_ids, report_hidden=True)
        response = yield from client.request(request, at=node)
        if response is None or response.error_code:
            return
        reported = {
            (hidden.producer_id, (topic.topic, index))
            for hidden in response.hidden.transactions
            for topic in hidden.topics
            for index in topic.partitions
        }
        for txn in sorted(before & _open_transactions(host, client.plan)):
            if (txn.producer_id, txn.partition) not in reported:
                raise Violation("LiveTransactionsAreReported", f"{node} hides {txn} from {client.name}")
            client.world.count(REPORTED)

    def _try(self, client: Client, node: str, trespass: Trespass) -> Generator[ClientOperation, Any]:
        api, version, form = trespass
        response = yield from client.request(self._request(trespass), version=version, at=node)
        if response is None:
            return
        error_codes = codes(response)
        denials = {ErrorCode(code).name for code in error_codes & DENIALS}
        if form.denials and not denials <= form.denials:
            what = f"{node} refuses {api.name} v{version} {dict(form.values)} with {sorted(denials)}"
            raise Violation("RightsAsGranted", f"{what}, not with one of {sorted(form.denials)}")
        if denials or (form.hidden and not entries(response, form.hidden)):
            client.world.count(REFUSED)
        elif not error_codes or not error_codes <= EARLIER.get(api.name, {ErrorCode.UNKNOWN_TOPIC_ID}):
            lacks = client.plan.options["lacks"] or "every right"
            what = f"{node} answers {api.name} v{version} {dict(form.values)} with the errors {sorted(error_codes)}"
            raise Violation("RightsAsGranted", f"{what}, though {client.name} lacks {lacks}")

    def _request(self, trespass: Trespass) -> Any:
        """Build the request. It has the real id of the topic, as if the principal had once been allowed to describe
        it."""
        serving = [host.node.broker.topics for host in self.run.hosts.values() if host.node is not None and host.ready]
        topic_id = next((topics[self.topic].id for topics in serving if self.topic in topics), NO_ID[1:] + b"?")
        batch = messages.batch([Payload("trespassed", 0)], [EPOCH_WALL_MS], b"")
        values = {"topic_id": topic_id, "acks": -1, "records": batch, "offset": -1, "timeout_ms": 1000}
        return filled(trespass.api.request, trespass.version, self._text, **{**values, **trespass.form.values})

    def _text(self, field: str) -> str:
        return "g1" if field.startswith("group") else "source-1" if "transactional" in field else self.topic


def _open_transactions(host: Host, trespasser: ClientPlan) -> set[OpenTransaction]:
    """Return the open transactions that a node coordinates, or none until it has the ACLs of this principal."""
    if host.node is None or not host.ready:
        return set()
    service = TRANSACTIONS.if_loaded(host.node.broker)
    if service is None or not all(acl in host.node.broker.access.acls for acl in entries_of(trespasser)):
        return set()
    shards = [shard_host.shard for shard_host in service.shards.hosts.values() if shard_host.shard.serving]
    return {
        OpenTransaction(entry.producer_id, partition, entry.started, shard.epoch)
        for shard in shards
        for txn_id in shard.entries
        if (entry := shard.shown(txn_id, committed=True)) is not None
        for partition in entry.partitions
    }


def _controls(host: Host) -> bool:
    return f":{QUORUM_PORT}" in host.plan.lives[0].config["listeners"]
