"""The workload `audit` turns the audit log on, and compares its lines with what happens during the faults.

`ChangeAuditedOnce`: at most one line in the whole cluster reports the creation of a topic that did not exist.  If the
client got a success, a line of success has that client's id.  An acknowledged change of a setting has a line with its
value.

`RefusalsAudited`: each denial and each failed login is counted in exactly one line, within ten seconds.

`TopicUsesAudited`: a node that has sent or taken a client's records of a topic has a line for that.  It repeats the
line of a principal only after an hour.

`AuditHasNoSecrets`: no line has the password that a client has sent as a setting.
"""

from collections import deque
from random import Random
from typing import Any, Final

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import ACCESS_DENIED, AUDIT_LINE, LOGIN_FAILED
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE
from odradek.core.types import MS, Instant
from odradek.core.wire.topics import CreatableTopic, CreateTopicsRequest
from odradek.sim.clients.client import Client, Program
from odradek.sim.clients.contents import codes
from odradek.sim.clients.operators import Exchange, alteration
from odradek.sim.plans.plan import REPLICAS_MAX, ClientPlan, Plan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation, World
from odradek.sim.world.durations import scaled_like
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import chosen

KIND: Final = "audited"
"""The name of the client, and the prefix of its topics."""
OPERATIONS: Final = 20
TOPICS_MAX: Final = 3
PASSWORD: Final = "not-for-the-log"
SUMMARY_MS: Final = 10_000
CHANGES_JUDGED, REFUSALS_JUDGED = "changes found in the audit log", "refusals found in the audit log"
USES_JUDGED: Final = "reads and writes found in the audit log"
READ, WROTE = "read records", "wrote records"
USE_INTERVAL_MS: Final = 3_600_000


def fits(plan: Plan) -> bool:
    """The workload fits plans that lose no committed metadata."""
    return not plan.beyond


def extend(plan: Plan, rng: Random) -> Plan:
    """Turn the audit log on, and add a client that makes changes."""
    gap_ms = plan.safety_ms // OPERATIONS
    client = ClientPlan(name=KIND, kind=KIND, start_ms=0, ops=OPERATIONS, gap_ms=gap_ms, options={})
    return attrs.evolve(configured(plan, {"audit.log.enable": "true"}, {}), clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Register the client and the checker."""
    trail = AuditTrail(run.world)
    run.watch.others.append(trail)
    run.programs[KIND] = trail.make_changes


class AuditTrail:
    """The `Watcher` that reads the audit lines of all nodes, and the program of the client."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.creators: dict[str, str] = {}
        """The client id in the line that reports the creation of each of the client's topics."""
        self.created: set[str] = set()
        """The topics with such a line that has no old value."""
        self.new_values: list[object] = []
        """The field `new` of each other success on these topics."""
        self.uncounted: dict[str, deque[Instant]] = {}
        """For each node, one time for each denial or failed login that no line has counted yet."""
        self.uses: dict[str, dict[tuple[str, str], dict[str, Instant]]] = {}
        """For each node's process, and each `reason` and topic, the time of each principal's last line."""

    def began(self, host: Host) -> None:
        self.uncounted[host.name] = deque()
        self.uses[host.name] = {}

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        uncounted = self.uncounted[host.name]
        for effect in effects:
            if type(effect) is ef.Note and effect.text in (ACCESS_DENIED, LOGIN_FAILED):
                uncounted.append(host.mono)
            elif type(effect) is ef.Note and effect.text == AUDIT_LINE:
                if effect.fields["reason"] in (READ, WROTE):
                    self._check_use(host, effect.fields)
                else:
                    self._check_line(host.name, effect.fields)
        if type(event) is ev.Woke:
            self._check_uses_have_lines(host)
        if uncounted and type(event) is ev.Woke and host.mono - uncounted[0] > SUMMARY_MS * MS:
            raise Violation("RefusalsAudited", f"{host.name} has no line for {len(uncounted)} refusals")

    def _check_use(self, host: Host, line: dict[str, Any]) -> None:
        logged_at = self.uses[host.name].setdefault((line["reason"], line["resource"]), {})
        interval_ms = scaled_like("features.audit.topic_uses.INTERVAL_MS", USE_INTERVAL_MS)
        if line["principal"] in logged_at and host.mono - logged_at[line["principal"]] < interval_ms * MS:
            raise Violation("TopicUsesAudited", f"{host.name} repeats a line too early: {line}")
        logged_at[line["principal"]] = host.mono
        self.world.count(USES_JUDGED)

    def _check_uses_have_lines(self, host: Host) -> None:
        """Compare the lines with what the node counts for its metrics and for its list of writers."""
        assert host.node is not None
        broker = host.node.broker
        for topic in broker.topics.values():
            for reason, is_used in ((READ, topic.traffic.bytes_out > 0), (WROTE, topic.id in broker.writers.by_topic)):
                if is_used and (reason, topic.name) not in self.uses[host.name]:
                    raise Violation("TopicUsesAudited", f"{host.name} has no line that a client {reason}: {topic.name}")

    def _check_line(self, node: str, line: dict[str, Any]) -> None:
        if PASSWORD in str(line):
            raise Violation("AuditHasNoSecrets", f"{node} has logged {line}")
        if line["outcome"] == "denied" or line["action"] == "Login":
            if line["count"] > len(self.uncounted[node]):
                raise Violation("RefusalsAudited", f"{node} counts more refusals than it made: {line}")
            for _ in range(line["count"]):
                self.uncounted[node].popleft()
            self.world.count(REFUSALS_JUDGED, line["count"])
        elif line["outcome"] == "success" and line["resource"].startswith(KIND):
            if line["action"] != "CreateTopics":
                self.new_values.append(line["new"])
                return
            self.creators[line["resource"]] = line["client_id"]
            if line["old"] is not None:
                return  # A broker has forwarded the request again, because the first response was lost.
            if line["resource"] in self.created:
                raise Violation("ChangeAuditedOnce", f"{node} has a second line for one creation: {line}")
            self.created.add(line["resource"])

    def make_changes(self, client: Client) -> Program:
        """Create a few topics and change a setting of them, each time through a random node."""
        while client.more() and not client.final:
            yield client.gap()
            name = f"{KIND}-{client.rng.randrange(TOPICS_MAX)}"
            factor = min(REPLICAS_MAX, len(client.nodes))
            topic = CreatableTopic(name=name, num_partitions=1, replication_factor=factor)
            if (yield from _succeeds(client, CreateTopicsRequest(topics=(topic,), timeout_ms=1000))):
                self._expect(self.creators.get(name) == client.client_id, f"the creation of {name}")
            setting = {"retention.ms": str(10**9 + client.left)}
            if (yield from _succeeds(client, alteration(TOPIC_RESOURCE, name, setting))):
                self._expect(setting in self.new_values, f"{setting} of {name}")
            yield from _succeeds(client, alteration(BROKER_RESOURCE, "", {"ssl.key.password": PASSWORD}))

    def _expect(self, is_logged: bool, change: str) -> None:
        if not is_logged:
            raise Violation("ChangeAuditedOnce", f"{change} was acknowledged, and has no line with its client")
        self.world.count(CHANGES_JUDGED)


def _succeeds(client: Client, request: Any) -> Exchange:
    node = chosen(client.rng, client.nodes)
    if not (yield from client.reached(node)):
        return False
    response = yield from client.request(request, at=node)
    return response is not None and not codes(response)
