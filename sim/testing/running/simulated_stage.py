"""This module implements `Stage` on simulated time, with a simulated cluster and simulated processes.

Invariant: `digest` covers every byte that the application sent, and its time. Two runs with equal digests were the same
run.
"""

import os
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from hashlib import blake2b
from typing import Any, Final

import attrs

from odradek.core.base.emulation_notes import Hazard
from odradek.core.base.notes import EMULATED_HAZARD
from odradek.core.config.setting import ConfigError
from odradek.core.config.values import parse_broker
from odradek.core.controller.topics.defaults import violations
from odradek.core.effects import Effect, Note
from odradek.core.types import MS
from odradek.sim.plans.draw import draw_deaths
from odradek.sim.plans.plan import PORT, Plan, configured
from odradek.sim.testing.in_process.lives import Lives, VirtualProcess
from odradek.sim.testing.in_process.programs import is_python
from odradek.sim.testing.network.addresses import LOCALHOST, Endpoint, Network, parse_endpoint
from odradek.sim.testing.network.escapes import Escapes, trusted
from odradek.sim.testing.network.holding import SimulatedConnection
from odradek.sim.testing.network.scheduler import SECOND, WALL_NS, Scheduler, SimulatedProcess, SimulatedThread
from odradek.sim.testing.network.security.authority import Authority
from odradek.sim.testing.network.security.gateway import Credentials, Gateway
from odradek.sim.testing.observing.observed import LOGIN_REFUSED, SCENARIO, Observed, program_of_life
from odradek.sim.testing.observing.service_calls import ServiceCallTap
from odradek.sim.testing.observing.watching import Watcher
from odradek.sim.testing.observing.wire import ConnectionTap, Conversation
from odradek.sim.testing.services.calls import Call, Calls
from odradek.sim.testing.services.faults import OUTAGE
from odradek.sim.testing.services.stage import Launch, Process, Program, WrittenFile, cluster_variables
from odradek.sim.testing.traced.commands import command_for
from odradek.sim.testing.traced.life import TracedLife
from odradek.sim.testing.traced.names import resolver_files
from odradek.sim.testing.traced.processors import processor
from odradek.sim.testing.traced.run_files import RunFiles
from odradek.sim.world import World
from odradek.sim.world.faults import KINDS, Faults
from odradek.sim.world.host import Host
from odradek.sim.world.net import Conn, Net
from odradek.sim.world.randomness import chosen
from odradek.sim.world.settled import is_fully_replicated, unsettled

HAPPENINGS_MAX: Final = 20_000_000
HAZARDS_MAX: Final = 100
GATHER_NS: Final = 50_000
"""A node takes the appends that complete within this time in one step, as under the real driver."""
BOOT_MS: Final = 20
"""The time for a node to open its empty disk."""
DIAL_MS_MAX: Final = 200
"""A connection that was begun is open within this time."""
ELECTION_MS: Final = 2000
"""A node without a leader runs for election within this time, unless the settings say otherwise."""
LIMITS: Final = {"disk_reserve_bytes": 4096, "certificate_ms": 500}
"""Node limits that scale down the defences against full disks and bit rot, which a scenario never injects. The usual
reserve files would be two thirds of a run's memory."""
NODE_FAULTS: Final[dict[str, tuple[str, dict[str, Any]]]] = {
    "node-kill": ("kill", {"pending": False, "lag_us": 0, "mood": 0}),
    "node-power": ("power", {"pending": True, "lag_us": 0, "mood": 5}),
    "node-stop": ("stop", {}),
    "node-pause": ("pause", {}),
    "node-alone": ("alone", {"way": "both"}),
    "node-reset": ("reset", {"share": 100, "cut": 50}),
    "node-slow": ("slow", {"factor": 50}),
}
"""For each name of a node fault in a scenario: the simulator's kind of fault that implements it, with its options."""


class HazardCollector:
    """This watcher only collects hazards. The broker is not under test here, and its checkers would double the time."""

    def __init__(self, hazards: dict[str, str]) -> None:
        self._hazards = hazards

    def began(self, host: Host) -> None: ...

    def stepped(self, host: Host, event: object, effects: Iterable[Effect]) -> None:
        if EMULATED_HAZARD not in host.notes:
            return
        for effect in effects:
            if type(effect) is Note and effect.text == EMULATED_HAZARD and len(self._hazards) < HAZARDS_MAX:
                message = effect.fields["message"]
                kinds = [hazard.name for hazard in Hazard if message.endswith(hazard.remedy)]
                self._hazards.setdefault(repr((kinds, effect.fields["group"], effect.fields["topic"])), message)

    def dies(self, host: Host, power: bool) -> None: ...


def check_config(nodes: int, config: Mapping[str, str], origin: str = "config") -> list[str]:
    """What the nodes would warn of at their start.  Raises ValueError if one would refuse these settings."""
    try:
        parsed = [parse_broker(node.lives[0].config) for node in _plan(0, nodes, config).nodes]
    except ConfigError as error:
        raise ValueError(f"{origin}: {error.name}: {error.message}") from None
    if broken := violations(parsed[0]):
        raise ValueError(f"{origin}: {broken[0].message}")
    return [f"{origin}: {name}: {why}" for name, why in (*parsed[0].warnings, *parsed[0].adjusted)]


def _plan(seed: int, nodes: int, config: Mapping[str, str]) -> Plan:
    return configured(attrs.evolve(draw_deaths(str(seed), nodes=nodes), faults=()), dict(config), LIMITS)


class VirtualStage:
    """This `stage.Stage` is simulated. Its constructor starts the cluster and waits until the cluster serves."""

    sees_wire = True
    private_files = False
    runs_commands_of_user = False
    """These two are the fields of `Setup` with the same names."""

    def __init__(
        self,
        seed: int,
        nodes: int,
        config: Mapping[str, str],
        escapes: Escapes,
        lives: Lives,
        output_path: str,
        start_s: int,
    ) -> None:
        plan = _plan(seed, nodes, config)
        self.world = World(plan.seed, hashed=False)
        self.world.now += start_s * SECOND
        self.net = Net(self.world, plan.net)
        self.hazards: dict[str, str] = {}
        """See `Run.hazards`."""
        collector = HazardCollector(self.hazards)
        self._hosts = {node.name: Host(self.world, self.net, node, plan.disk, collector) for node in plan.nodes}
        for host in self._hosts.values():
            host.gather_ns = GATHER_NS
        self._faults = Faults(self.world, self.net, self._hosts, plan)
        self._escapes = escapes
        self._lives = lives
        self._traced: list[TracedLife] = []
        self._home = os.path.dirname(output_path)
        self._output_path = os.path.realpath(output_path)
        self._files = RunFiles(
            self._home, lambda: WALL_NS + self.world.now, lambda: resolver_files(self.network, self.nodes)
        )
        self._hash = blake2b(digest_size=8)
        self._topics: dict[bytes, str] = {}
        self._conversations: dict[str, Conversation] = {}
        self._outages: Counter[str] = Counter()
        """For each node, the number of its outages that have not ended."""
        self.nodes = list(self._hosts)
        self.bootstrap_servers = ",".join(f"{name}:{PORT}" for name in self.nodes)
        Scheduler.active = Scheduler(self.world, escapes.watch)
        Scheduler.active.before_turn = self._before_turn
        Scheduler.active.after_turn = self._after_turn
        self.credentials = Credentials(Authority(os.path.dirname(output_path), is_simulated=True), {})
        self.network = Network.active = Network(self.net, self._tap, self._gateway, self.credentials.authority, escapes)
        self.calls = Calls()
        self.network.before_send = self._before_send
        self.network.before_reply = self._before_reply
        self._call_taps: dict[int, ServiceCallTap] = {}
        """The tap of each connection between two services, by the number of the connection."""
        self._web_services: dict[int, str] = {}
        """The address of each stand-in, by the port of the scenario that serves it."""
        for node in self.nodes:
            self.network.add_host(node, node)
        self.expose_cluster(f"{LOCALHOST}:{PORT}")
        self._start_nodes()
        self._began = self.world.now
        self.observed = Observed(lambda: (self.world.now - self._began) // MS)
        self._watcher = Watcher(self.observed, output_path)

    def _before_turn(self, thread: SimulatedThread) -> None:
        self._lives.before_turn(thread)
        self._watcher.begin_turn(thread.process.name)

    def _after_turn(self, thread: SimulatedThread) -> None:
        self._escapes.after_turn(thread)
        self._watcher.end_turn()

    def _start_nodes(self) -> None:
        """Start the nodes, and run the simulation until the cluster has settled. One node starts earlier, and is paused
        until its first election is due. Nodes that start together would ask one another for a leader for more than a
        second, in a thousand steps that no scenario sees."""
        world, hosts = self.world, list(self._hosts.values())
        first = chosen(world.stream("first node"), hosts)
        first.start()
        if len(hosts) > 1:
            world.after(BOOT_MS * MS, first.name, partial(first.pause, ELECTION_MS))
        for host in hosts:
            if host is not first:
                world.after(ELECTION_MS * MS, host.name, host.start)
        self.run_until(lambda: not unsettled(hosts, ()), 60)

    @property
    def digest(self) -> str:
        return self._hash.hexdigest()

    @property
    def has_recovered(self) -> bool:
        """Whether all nodes serve and have the same metadata, and all replicas are in sync."""
        return is_fully_replicated(self._hosts.values())

    def run_until(self, reached: Callable[[], object], seconds: float) -> bool:
        """Let the world run; False if the condition does not hold after so many simulated seconds."""
        world, latest = self.world, self.world.now + int(seconds * SECOND)
        while not reached() and not self._escapes.found:
            if world.next is None or world.next > latest or world.happenings >= HAPPENINGS_MAX:
                return False
            world.run_before(world.next + 100 * MS, HAPPENINGS_MAX)
        self._escapes.check_threads()
        self.network.check_all_served()
        return True

    def start(self, service: str, life: str, program: Program, launch: Launch) -> Process:
        self._conversations[life] = Conversation(life, self.observed, self._topics)
        self.network.add_host(service, service)
        launch = launch._replace(environment=cluster_variables(self.bootstrap_servers) | launch.environment)
        if isinstance(program, list) and (launch.traced or not is_python(program, launch.directory)):
            process = SimulatedProcess(life, service, self._home)
            command = command_for(process, program, launch, self.runs_commands_of_user)
            with trusted():
                is_private = launch.private_files or self.private_files
                overlay = self._files.overlay_of(service, is_private, launch.prepares_files)
            self._traced.append(TracedLife(process, command, overlay, self.network, self._watcher))
            return self._traced[-1]
        return self._lives.start(service, life, program, launch)

    def start_scenario(self, scenario: Callable[[], object]) -> VirtualProcess:
        self.network.add_host(SCENARIO, SCENARIO)
        return self._lives.start(SCENARIO, SCENARIO, scenario, Launch({}))

    @property
    def traced_on(self) -> str:
        """The name of the processor if a life has been traced, and otherwise an empty text."""
        return processor.NAME if self._traced else ""

    def kill_traced_lives(self) -> None:
        """End the real processes that a run has left because it ended early, and remove their private files."""
        for life in self._traced:
            life.kill()
        self._files.remove()

    def written_files(self, since_ms: int = 0) -> list[WrittenFile]:
        written = self._files.written_since(WALL_NS + self._began + since_ms * MS)
        return [file for file in written if file.real_path != self._output_path]

    def expose_cluster(self, address: str) -> None:
        self.network.add_alias(parse_endpoint(address), [Endpoint(node, PORT) for node in self.nodes])

    def refuse_connections(self, address: str) -> None:
        self.network.add_alias(parse_endpoint(address), [])

    def forward(self, address: str, port: int) -> bool:
        self.network.add_alias(parse_endpoint(address), [Endpoint(SCENARIO, port)])
        self._web_services[port] = address
        return True

    def client_at(self, host: str, port: int) -> str:
        return host

    def servers_at(self, host: str, port: int) -> dict[str, str]:
        return {machine: machine for machine in self.network.listening_at(Endpoint(host, port)) if machine != SCENARIO}

    def is_listening(self, service: str) -> bool:
        return self.network.has_listener(service)

    def add_host(self, host: str, service: str) -> None:
        self.network.add_host(host, service)

    def watch(self, values: Iterable[object]) -> None:
        self._watcher.watch(values)

    def can(self, fault: str) -> bool:
        return len(self.nodes) > 1 or fault not in ("node-alone", "node-power")

    def cut(self, service: str, node: str, seconds: float) -> None:
        for way in ((service, node), (node, service)):
            self.net.block(way, int(seconds * 1000))

    def shut_out_services(self, seconds: float) -> None:
        end_ns = self.world.now + int(seconds * SECOND)

        def is_refused(client: str, server: str) -> bool:
            return self.world.now < end_ns and server in self._hosts and client not in (SCENARIO, *self._hosts)

        def break_connections() -> None:
            for conn in list(self.net.conns.values()):
                if is_refused(conn.client, conn.server):
                    conn.reset(0)

        self.network.is_refused = is_refused
        self.world.soon(break_connections)
        self.world.after(DIAL_MS_MAX * MS, "net", break_connections)

    def delay_writes(self, life: str, seconds: float) -> None:
        for connection in self.network.sockets.values():
            if connection.process.name == life and connection.has_produced:
                connection.delay_sending(self.world.now + int(seconds * SECOND))

    def strike(self, fault: str, node: str, seconds: float) -> None:
        if fault == OUTAGE:
            self.world.soon(partial(self._begin_outage, self._hosts[node], int(seconds * SECOND)))
            return
        kind, options = NODE_FAULTS[fault]
        options = {**options, "ms": int(seconds * 1000), "down_ms": int(seconds * 1000)}
        self.world.soon(partial(KINDS[kind].apply, self._faults, self._hosts[node], options))

    def _begin_outage(self, host: Host, duration_ns: int) -> None:
        """Kill a node, and keep it down for `duration_ns`, even if a shorter fault of the same node ends meanwhile."""
        self._outages[host.name] += 1
        self._faults.gone[host.name] = None
        if host.node is not None:
            host.kill()
        self.world.after(duration_ns, "fault", partial(self._end_outage, host))

    def _end_outage(self, host: Host) -> None:
        self._outages[host.name] -= 1
        if not self._outages[host.name]:
            del self._faults.gone[host.name]
            self._faults.up(host)

    def _before_send(self, process: SimulatedProcess, conn: Conn, data: bytes, requests: list[tuple[int, str]]) -> None:
        server = self._web_services.get(conn.port, "") if conn.server == SCENARIO else conn.server
        self.observed.clients.servers.add(server)
        name = tap.from_caller(data) if (tap := self._call_tap(process, conn)) else ""
        if self.calls.on_send is not None:
            self.calls.on_send(Call(process.name, server, SimulatedConnection(conn), requests, name))

    def _call_tap(self, process: SimulatedProcess, conn: Conn) -> ServiceCallTap | None:
        callee = program_of_life(conn.server)
        caller = program_of_life(conn.client)
        services = self.calls.services
        if callee in services and caller in services and caller != callee and conn.number not in self._call_taps:
            life = self.observed.latest_life(conn.server)
            self._call_taps[conn.number] = ServiceCallTap(self.observed, process.name, life, f"{callee}:{conn.port}")
        return self._call_taps.get(conn.number)

    def _before_reply(self, conn: Conn, data: bytes) -> None:
        if conn.number in self._call_taps:
            self._call_taps[conn.number].from_callee(data)

    def _gateway(self, process: SimulatedProcess, host: str, peer: Endpoint) -> Gateway | None:
        """Only the nodes and the scenario's stand-ins have a gateway. A service serves TLS with its own certificate."""
        if peer.host not in self._hosts and peer.host != SCENARIO:
            return None
        report = partial(self.observed.add, process.name, LOGIN_REFUSED)
        stand_in = self._web_services.get(peer.port, "") if peer.host == SCENARIO else ""
        return Gateway(self.credentials, host, peer.host in self._hosts, report, stand_in)

    def _tap(self, process: SimulatedProcess, peer: str) -> ConnectionTap:
        def digest(data: bytes) -> None:
            if peer not in self.network.undigested:
                self._hash.update(f"{self.world.now} {process.name} {peer}".encode() + data)

        return ConnectionTap(self._conversations.get(process.name) if peer in self._hosts else None, peer, digest)
