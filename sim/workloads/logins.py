"""The workload `logins` gives every listener SASL with short sessions, and creates users during the faults. TLS belongs
to the real driver, and is not simulated.

Invariant: only a connection that has logged in is served, and a wrong password never logs in. Within the fault budget,
the right password of an initial user always logs in, and at the end so does that of every user whose creation was
acknowledged.
"""

from collections.abc import Generator
from random import Random
from typing import Any, Final

import attrs

from odradek.core.config.authentication import PLAIN, SCRAM_256, ListenerSettings
from odradek.core.controller.access.users import credential
from odradek.core.security.sasl.entropy import Entropy
from odradek.core.security.sasl.exchange import LoginFailed
from odradek.core.security.sasl.proving import OwnCredentials
from odradek.core.security.sasl.scram import ITERATIONS_MIN, SCRAMS
from odradek.core.types import MS, Instant
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.scram import AlterUserScramCredentialsRequest, ScramCredentialUpsertion
from odradek.sim.clients.channel import Channel
from odradek.sim.clients.client import Client, ClientOperation, Connect, Program
from odradek.sim.plans.plan import USER, ClientPlan, Life, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.access import GUEST
from odradek.sim.world import Violation
from odradek.sim.world.randomness import chosen

MECHANISMS: Final = (SCRAM_256, PLAIN)
PASSWORD: Final = "simulated"
REFUSED: Final = "wrong passwords refused"
KEPT: Final = "created users that logged in at the end"


def extend(plan: Plan, rng: Random) -> Plan:
    """Configure SASL on the nodes, and add one client that creates users and one that guesses passwords."""
    nodes = tuple(attrs.evolve(node, lives=tuple(_life(life, rng) for life in node.lives)) for node in plan.nodes)
    gap_ms = plan.safety_ms // 10
    more = (
        ClientPlan(name=kind, kind=kind, start_ms=0, ops=10, gap_ms=gap_ms, options={})
        for kind in ("enroller", "guesser")
    )
    return attrs.evolve(plan, nodes=nodes, clients=(*plan.clients, *more))


def _life(life: Life, rng: Random) -> Life:
    config = {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": ",".join(MECHANISMS),
        "sasl.jaas.config": f"PlainLoginModule required user_first={PASSWORD} username=first password={PASSWORD};",
        "sasl.mechanism.controller.protocol": chosen(rng, MECHANISMS),
        "sasl.mechanism.inter.broker.protocol": chosen(rng, MECHANISMS),
        "super.users": "User:first",
        "connections.max.reauth.ms": str(chosen(rng, (0, 8_000, 20_000))),
    }
    return attrs.evolve(life, config=life.config | config)


def attach(run: Simulation) -> None:
    """Format all disks with the initial users, and make the clients log in. The users are a shared one, the guest of
    the workload `access`, and those that the options of clients name. Hostile clients do not log in."""
    names = dict.fromkeys(("first", GUEST, *[client.options.get(USER, GUEST) for client in run.plan.clients]))
    logins, first = Logins(run), tuple(credential(_upsertion(name)) for name in names)
    for host in run.hosts.values():
        host.identity = host.identity._replace(users=first)
    run.login = logins.when_due
    for client in (run.setup, *run.clients):
        client.login = None if client.plan.kind == "hostile" else run.login
    run.programs |= {"enroller": logins.enroller, "guesser": logins.guesser}
    run.final_programs["users"] = logins.log_in_all


def _upsertion(name: str) -> ScramCredentialUpsertion:
    scram, salt = SCRAMS[SCRAM_256], name.encode()
    salted = scram.salted(PASSWORD, salt, ITERATIONS_MIN)
    return ScramCredentialUpsertion(
        name=name, mechanism=scram.code, iterations=ITERATIONS_MIN, salt=salt, salted_password=salted
    )


class Logins:
    """This class performs the logins of all clients of a run, and has the programs of the workload."""

    def __init__(self, run: Simulation) -> None:
        self.world = run.world
        self.beyond = run.plan.beyond
        self.created: list[str] = []
        self._entropy = Entropy(run.world.stream("nonces").randbytes(32))
        self._credentials: dict[tuple[str, str, str], OwnCredentials] = {}
        self._renew_at: dict[Channel, Instant | None] = {}

    def log_in(
        self, client: Client, node: str, mechanism: str, user: str, password: str
    ) -> Generator[ClientOperation, Any, bool | None]:
        """Try to log in to a node. Returns whether the node accepts the login, or None if the connection ended."""
        key, channel = (mechanism, user, password), client.channels[node]
        if key not in self._credentials:
            settings = ListenerSettings({"sasl.username": user, "sasl.password": password}, "", mechanism)
            self._credentials[key] = OwnCredentials(settings, self._entropy)
        attempt = self._credentials[key].attempt(0)
        while attempt.request is not None:
            response = yield from client.request(attempt.request, at=node)
            if response is None:
                return None
            try:
                attempt.on_response(response)
            except LoginFailed:
                return False
        self._renew_at[channel] = self.world.now + attempt.renew_ms * MS if attempt.renew_ms else None
        return True

    def when_due(self, client: Client, node: str) -> Generator[ClientOperation, Any, bool]:
        """Log in if the connection is new or its session must be renewed. This is the `Login` of the clients."""
        due = self._renew_at.get(client.channels[node], 0)
        if due is None or self.world.now < due:
            return True
        user = GUEST if client.name.startswith(GUEST) else client.plan.options.get(USER, "first")
        mechanism = SCRAM_256 if user != "first" else MECHANISMS[len(client.name) % len(MECHANISMS)]
        accepted = yield from self.log_in(client, node, mechanism, user, PASSWORD)
        if accepted is False and not self.beyond:
            raise Violation("RightPasswordLogsIn", f"{node} refused {client.name} with {mechanism}")
        return bool(accepted)

    def enroller(self, client: Client) -> Program:
        """Create `ops` users."""
        while client.more():
            yield client.gap()
            name = f"user-{client.left}"
            response = yield from client.request(AlterUserScramCredentialsRequest(upsertions=(_upsertion(name),)))
            if response is not None and not response.results[0].error_code:
                self.created.append(name)

    def guesser(self, client: Client) -> Program:
        """Send a request without a login, or after a login with a wrong password, and check that it is not served."""
        while client.more():
            yield client.gap()
            node, mechanism = chosen(client.rng, client.nodes), chosen(client.rng, (*MECHANISMS, ""))
            if (yield Connect(node)) and mechanism:
                accepted = yield from self.log_in(client, node, mechanism, "first", "guess")
                if accepted:
                    raise Violation("WrongPasswordIsRefused", f"{node} accepted a guess with {mechanism}")
                if accepted is False:
                    self.world.count(REFUSED)
            if (yield from client.request(MetadataRequest(topics=()), at=node)) is not None:
                raise Violation("NoServiceWithoutLogin", f"{node} answered a client that has not logged in")

    def log_in_all(self, client: Client) -> Program:
        """Check that every user whose creation was acknowledged can log in to every running node."""
        for node in () if self.beyond else client.nodes:
            for name in self.created:
                if not (yield Connect(node)):
                    break
                if (yield from self.log_in(client, node, SCRAM_256, name, PASSWORD)) is False:
                    raise Violation(
                        "RightPasswordLogsIn", f"{node} does not know {name}, whose creation was acknowledged"
                    )
                self.world.count(KEPT)
