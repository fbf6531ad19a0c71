"""The workload `quotas` has one client that sets quotas when the cluster has settled after the faults (every partition
has a leader, and all live replicas are in sync), and exceeds them as several users and client ids.

The client sees one node's clock, and which connections that node reads. It computes the expected delays independently
of the node.

Under faults, quotas (those of the workload `access`) are not judged.

Invariant: the node has the quotas that were set (`QuotasAsSet`). Each response reports the delay that they imply, and
the connection is not read for that long, and no longer (`ThrottledByQuota`).
"""

from collections.abc import Callable, Generator, Mapping
from functools import partial
from random import Random
from typing import Any, Final

from odradek.core import events as ev
from odradek.core.connections.throttling import MEASURE
from odradek.core.errors import ErrorCode
from odradek.core.types import MS, ConnId, Instant
from odradek.core.wire import quotas as wire
from odradek.core.wire import topics
from odradek.core.wire.frames import encode_request
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.registry import NAMES
from odradek.core.wire.versions import ApiVersionsRequest
from odradek.sim.checkers.allowances import FETCHED, PRODUCED, SECOND, TIME, Debt, Debts, Entity, Quotas, entities
from odradek.sim.checkers.model import Payload
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, ClientOperation, Connect, Program, SendRequests, Sleep
from odradek.sim.clients.contents import codes
from odradek.sim.plans.plan import USER, Plan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.access import GUEST
from odradek.sim.world import Violation
from odradek.sim.world.randomness import chosen

AS_SET, THROTTLED = "QuotasAsSet", "ThrottledByQuota"
DELAYS, ENDED = "delays that fit the quotas", "delays that ended with their quota"
MUTATIONS, CONNECTIONS = "controller_mutation_rate", "connection_creation_rate"
PARTITION: Final = ("metered", 0)
IDS: Final = ("payer-a", "payer-b")
ADDRESS, SPELLED = "192.0.2.1", "::ffff:192.0.2.1"
ROUNDS, REQUESTS = 2, 24
ROUND_MS_MAX: Final = 15_000
PAYLOAD_BYTES: Final = 150
BATCH_BYTES_MAX: Final = 300
SLACK: Final = 2 * MS
"""The tolerance for the rounding of delays, and for the drift of a clock."""
LATE_MS: Final = 30
"""A node that is not paused handles an event within this time."""
FREE: Final = ApiVersionsRequest(client_software_name="a", client_software_version="1")
"""A request that no quota counts."""

INVALID: Final[Quotas] = {
    (("group", "a"),): {PRODUCED: 1e9},
    (("ip", ADDRESS), ("user", "a")): {CONNECTIONS: 1e9},
    (("ip", "nowhere"),): {CONNECTIONS: 1e9},
    (("ip", ADDRESS),): {PRODUCED: 1e9},
    (("user", ""),): {PRODUCED: 1e9},
    (("user", "a"),): {CONNECTIONS: 1e9},
    (("user", "b"),): {PRODUCED: 0},
    (("user", "c"),): {TIME: -1},
    (("user", "d"),): {TIME: float("inf")},
    (("user", "e"),): {PRODUCED: 1e9, FETCHED: 1.5},
}

Exchange = Generator[ClientOperation, Any, Any]


class ConnectionLost(Exception):
    """A connection ended, for example because its SASL session expired, so the client cannot know what the node has
    charged to its quota."""


def fits(plan: Plan) -> bool:
    """The workload fits plans in which no other client sets or uses quotas, and metadata is never lost."""
    return not plan.beyond and not {"access", "mirror"} & {*plan.workloads}


def extend(plan: Plan, rng: Random) -> Plan:
    """Configure short quota windows, so that an unused allowance accumulates only for a second or two."""
    windows, seconds = chosen(rng, (("1", "1"), ("2", "1"), ("2", "1"), ("3", "1"), ("2", "2")))
    config = {"quota.window.num": windows, "quota.window.size.seconds": seconds, "controller.quota.window.num": "1"}
    return configured(plan, config, {})


def attach(run: Simulation) -> None:
    """Schedule the scenes, which run alone, one after the other. Each has quotas of its own, and none is left at the
    end."""
    payer = Payer(run)
    scenes = (payer.prepare, *[payer.round] * ROUNDS, payer.mutations, payer.connections, payer.lifted, payer.clear)
    run.last_programs += [(IDS[0], partial(payer.play, scene)) for scene in scenes]


class Payer:
    """This class plays the scenes of the workload against one broker. The name of its client is the client's address,
    and at first also its client id."""

    client: Client

    def __init__(self, run: Simulation) -> None:
        self.rng = run.world.stream("quotas")
        self.node = chosen(self.rng, [node.name for node in run.plan.nodes if node.is_broker])
        self.host = run.hosts[self.node]
        config = self.host.plan.lives[0].config
        self.window = int(config["quota.window.size.seconds"]) * SECOND
        self.burst = max(1, int(config["quota.window.num"]) - 1) * self.window
        self.users = ("first", GUEST) if "logins" in run.plan.workloads else ("ANONYMOUS",)
        self.user = self.users[0]
        self.quotas: Quotas = {}
        self.rates = self.rng.sample(range(400, 1200), 100)
        self.topic_id = messages.NO_ID

    def play(self, scene: Callable[[], Program], client: Client) -> Program:
        """Run one scripted quota test (`scene`) with this client. It is skipped if the broker under test stays dead
        after the faults."""
        self.client = client
        try:
            yield from scene() if self.host.ready else ()
        except ConnectionLost:
            client.world.count("scenes of quotas that lost a connection")

    # Connections and quotas ----------------------------------------------------------------------------------------

    def _connect(self, user: str) -> Program:
        self.user = self.client.plan.options[USER] = user
        if not ((yield Connect(self.node)) and (yield from self.client.reached(self.node))):
            raise ConnectionLost

    def _request(self, *requests: Any) -> Exchange:
        """Send the requests, and return the response to the first. Raises `ConnectionLost` if any response is
        missing."""
        responses = yield SendRequests(tuple((self.node, request) for request in requests), 10_000)
        if None in responses:
            raise ConnectionLost
        return responses[0]

    def _altered(self, quotas: Quotas) -> Generator[ClientOperation, Any, bool]:
        """Send one AlterClientQuotas request that replaces all quotas by `quotas`, and return whether it was
        acknowledged. Until then `self.quotas` lists both the old and the new ones, because either may exist."""
        old = self.quotas
        self.quotas = {entity: {**old.get(entity, {}), **quotas.get(entity, {})} for entity in (*old, *quotas)}
        changes = {
            entity: {key: quotas.get(entity, {}).get(key) for key in keys} for entity, keys in self.quotas.items()
        }
        self.client.disconnect_all()
        response = yield from self.client.request(_alteration(changes))
        if response is not None and ErrorCode.INVALID_REQUEST in codes(response):
            raise Violation(AS_SET, f"valid quotas were refused: {changes}")
        if response is None or codes(response):
            return False
        self.quotas = quotas
        return True

    def _set(self, quotas: Quotas) -> Program:
        """Replace all quotas, and wait until the node describes them."""
        if not (yield from self._altered(quotas)):
            raise ConnectionLost
        yield from self._connect(self.user)
        wanted = {
            tuple((kind, ADDRESS if name == SPELLED else name) for kind, name in entry): quotas[entry]
            for entry in quotas
        }
        for _ in range(100):
            response = yield from self._request(wire.DescribeClientQuotasRequest())
            found = {
                tuple((part.entity_type, part.entity_name) for part in entry.entity): {
                    v.key: v.value for v in entry.values
                }
                for entry in response.entries or ()
            }
            if found == wanted:
                return
            yield Sleep(200)
        raise Violation(AS_SET, f"{self.node} describes {found} instead of {wanted}")

    def _conn(self) -> ConnId:
        channel = self.client.channels.get(self.node)
        if channel is None or channel.conn is None or channel.conn.number not in self.host.sockets:
            raise ConnectionLost
        return ConnId(channel.conn.number)

    def _is_muted(self) -> bool:
        """Return whether the node has stopped reading from the connection."""
        conn, node = self._conn(), self.host.node
        return node is not None and self.host.sockets[conn].paused

    def _wait_out(self, delay_ms: int, sent: Instant) -> Program:
        """Wait until a delay is over, and check that the connection is muted during it and not after it. The delay
        began between `sent` and now."""
        over = self.host.now.mono + (delay_ms + LATE_MS) * MS
        left_ms = (sent - SLACK - self.host.now.mono) // MS + delay_ms
        if left_ms > 0:
            yield Sleep(left_ms)
            if not self.host.sockets[self._conn()].paused and self.host.now.mono < sent + (delay_ms - 1) * MS:
                raise Violation(THROTTLED, f"{self.node} reads a connection during its delay of {delay_ms} ms")
        if delay_ms:
            yield Sleep((over - self.host.now.mono) // MS)
            self.client.world.count(DELAYS)
        if self._is_muted():
            raise Violation(THROTTLED, f"{self.node} does not read a connection after its delay of {delay_ms} ms")

    # Scenes --------------------------------------------------------------------------------------------------------

    def _creation(self, name: str, partitions: int) -> topics.CreateTopicsRequest:
        here = (int(self.host.plan.lives[0].config.get("node.id", 1)),)
        placed = tuple(topics.CreatableReplicaAssignment(partition_index=n, broker_ids=here) for n in range(partitions))
        topic = topics.CreatableTopic(name=name, num_partitions=-1, replication_factor=-1, assignments=placed)
        return topics.CreateTopicsRequest(topics=(topic,), timeout_ms=5000)

    def prepare(self) -> Program:
        """Create the topic, and check that invalid quotas are rejected."""
        yield from self._connect(self.user)
        self.topic_id = bytes((yield from self._request(self._creation(PARTITION[0], 1))).topics[0].topic_id)
        for entry in (yield from self._request(_alteration(INVALID))).entries:
            if not entry.error_code:
                raise Violation(AS_SET, f"an invalid quota of {entry.entity} was accepted")

    def round(self) -> Program:
        """Set random byte and request-time quotas, and exceed them as several users and client ids. No rate is used
        twice, so the broker carries no usage over from an earlier quota."""
        rng, quotas = self.rng, dict[Entity, dict[str, float]]()
        for key in (PRODUCED, FETCHED, TIME):
            for entity in entities(self.users[0], IDS[0]):
                if rng.random() < 0.3:
                    quotas.setdefault(entity, {})[key] = self.rates.pop() / (40 if key == TIME else 1)
        yield from self._set(quotas)
        debts, until = Debts(quotas, self.burst), self.client.world.now + ROUND_MS_MAX * MS
        for number in range(REQUESTS):
            if self.client.world.now > until:
                break
            if number % 8 == 7:
                yield from self._connect(chosen(rng, self.users))
            self.client.client_id = chosen(rng, (IDS[0], *IDS))
            yield from self._use(debts, chosen(rng, (PRODUCED, PRODUCED, PRODUCED, FETCHED, FETCHED, TIME)))
        conn = self._conn()
        self.client.disconnect_all()
        yield Sleep(10 * LATE_MS)
        if conn not in self.host.sockets:
            self._report(conn, MS)

    def _report(self, conn: ConnId, nanoseconds: int) -> None:
        """Report request time to the node, as a driver does when the node has requested it, even just after the
        connection closed."""
        if MEASURE in self.host.notes and self.host.ready:
            self.host.post(ev.Spent(conn, nanoseconds))

    def _use(self, debts: Debts, key: str) -> Program:
        """Send one request that counts against the quota `key`, and check its throttle time. A fetch waits a little,
        and a request that no quota counts may be read meanwhile."""
        client, host = self.client, self.host
        own, time = debts.of(key, self.user, client.client_id), debts.of(TIME, self.user, client.client_id)
        requests: list[Any] = [self._produce() if key == PRODUCED else MetadataRequest(topics=())]
        if key == FETCHED:
            limits = messages.FetchLimits(20, 10**6, chosen(self.rng, (BATCH_BYTES_MAX, 5000)))
            requests = [
                messages.fetch([(PARTITION, messages.FetchPosition(0))], limits, ids={PARTITION[0]: self.topic_id})
            ]
            requests += [FREE] * chosen(self.rng, (0, 1))
        sent = host.now.mono
        response = yield from self._request(*requests)
        now = host.now.mono

        ends = [(min(time.earliest, sent + self.window), min(time.latest, now + self.window))] if time else []
        if own is not None and key != TIME:
            own.charge(
                self._fetched(response, own) if key == FETCHED else _size(requests[0], client.client_id), sent, now
            )
            ends.append((own.earliest, own.latest))
        least = max([0, *[earliest - now for earliest, _ in ends]])
        most = max([0, *[latest - sent for _, latest in ends]])
        if not least - SLACK <= response.throttle_time_ms * MS <= most + SLACK:
            what = (
                f"{type(requests[0]).__name__} of {self.user} as {client.client_id} by {response.throttle_time_ms} ms"
            )
            raise Violation(THROTTLED, f"{self.node} delays {what}, not {least // MS} to {most // MS}: {self.quotas}")
        yield from self._wait_out(response.throttle_time_ms, sent)

        if key == TIME and time is not None:
            spent = int(time.rate * (self.burst / SECOND + chosen(self.rng, (-0.5, 0.2, 0.4))))
            self._report(self._conn(), spent)
            time.charge(spent, host.now.mono, host.now.mono + LATE_MS * MS)
            yield Sleep(LATE_MS)

    def _produce(self) -> Any:
        batch = messages.batch([Payload("metered", PAYLOAD_BYTES)], [self.host.now.wall], b"")
        return messages.produce(PARTITION, batch, 1, self.topic_id)

    def _fetched(self, response: Any, debt: Debt) -> int:
        """Return the size of the records in a fetch response, and check it against the quota. It may exceed by one
        batch the greater of the client's unused allowance and a tenth of a second at the quota's rate."""
        size = sum(len(part.records or b"") for topic in response.responses for part in topic.partitions)
        if size > max(debt.saved(self.host.now.mono), debt.rate / 10) + BATCH_BYTES_MAX:
            raise Violation(THROTTLED, f"{self.node} sends {size} bytes at once under a quota of {debt.rate:g}")
        return size

    def mutations(self) -> Program:
        """Create three partitions under a quota of two a second. One second is saved up, so no further mutation is
        allowed for half a second."""
        yield from self._set({(("user", self.user),): {MUTATIONS: 2}})
        sent = self.host.now.mono
        response = yield from self._request(self._creation(f"{PARTITION[0]}-more", 3))
        if codes(response) or self.host.now.mono > sent + SECOND:  # A request that was forwarded again may count twice.
            return
        if abs(response.throttle_time_ms - 500) > 1:
            raise Violation(THROTTLED, f"{self.node} delays a creation by {response.throttle_time_ms} ms, not 500")
        if self.rng.random() < 0.5:
            yield from self._wait_out(response.throttle_time_ms, sent)
            return
        yield from self._connect(self.user)
        response = yield from self._request(self._creation(f"{PARTITION[0]}-refused", 1))
        if not codes(response) and self.host.now.mono < sent + 500 * MS - SLACK:
            raise Violation(THROTTLED, f"{self.node} creates a topic for a user who is over {MUTATIONS}")

    def connections(self) -> Program:
        """Check the connection rate quota: under a quota of two a second, open one connection more than the burst
        allows, and verify that the broker delays it."""
        yield from self._set({(("ip", chosen(self.rng, (ADDRESS, SPELLED, None))),): {CONNECTIONS: 2}})
        self.client.name, debt = ADDRESS, Debt(2, self.burst)
        for _ in range(2 * self.burst // SECOND + 1):
            began = self.host.now.mono
            if not (yield Connect(self.node)):
                raise ConnectionLost
            yield from self._request(FREE)
            debt.charge(1, began, self.host.now.mono)
            if self.host.now.mono < debt.earliest - SLACK:
                raise Violation(THROTTLED, f"{self.node} serves a connection beyond the rate of its address")

    def lifted(self) -> Program:
        """Check that a delay of half a minute ends within a second after the node learns that the quota is removed."""
        yield from self._set({(("client-id", IDS[0]),): {PRODUCED: 10}})
        sent = self.host.now.mono
        response = yield from self._request(self._produce())
        yield Sleep(chosen(self.rng, (100, 1100)))
        if not self.host.sockets[self._conn()].paused and self.host.now.mono < sent + 10 * SECOND:
            raise Violation(THROTTLED, f"{self.node} reads a connection that is far over its quota")
        muted = self.client.channels.pop(self.node)
        yield from self._set({})
        self.client.disconnect_all()
        self.client.channels[self.node] = muted
        yield Sleep(1000 + LATE_MS)
        if self._is_muted():
            raise Violation(THROTTLED, f"{self.node} keeps a delay of {response.throttle_time_ms} ms without its quota")
        self.client.world.count(ENDED)

    def clear(self) -> Program:
        """Remove any quotas that a scene has left because it lost its connection."""
        while self.quotas and not (yield from self._altered({})):
            yield self.client.pause()


def _size(request: Any, client_id: str) -> int:
    """Return the size of the frame of a Produce request, without its length prefix."""
    api = NAMES["Produce"]
    chunks: Any = encode_request(api.key, api.highest, 0, client_id, request)
    return sum(map(len, chunks)) - 4


def _alteration(changes: Mapping[Entity, Mapping[str, float | None]]) -> wire.AlterClientQuotasRequest:
    """Build an AlterClientQuotas request. The value None removes a quota."""
    part, entries = wire.AlterClientQuotasRequestEntityData, []
    for entity, values in changes.items():
        ops = tuple(wire.OpData(key=key, value=value or 0.0, remove=value is None) for key, value in values.items())
        parts = tuple(part(entity_type=kind, entity_name=name) for kind, name in entity)
        entries.append(wire.AlterClientQuotasRequestEntryData(entity=parts, ops=ops))
    return wire.AlterClientQuotasRequest(entries=tuple(entries))
