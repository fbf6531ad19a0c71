"""The workload `tampering` extends `logins` with forged logins, sessions that expire, and delegation tokens.

Invariant: no forged login is accepted (`ForgedLoginIsRefused`), and nothing is served after a forged login or after the
end of a session (`NoServiceWithoutLogin`). A token serves only its owner, and only until it expires (`TokensAsIssued`).
The sessions and tokens of a deleted user end (`LoginEndsWithUser`).
"""

from base64 import b64encode
from collections.abc import Callable, Generator
from functools import partial
from random import Random
from typing import Any, Final

import attrs

from odradek.core.config.authentication import PLAIN, SCRAM_256, SCRAM_512
from odradek.core.controller.access.tokens import DELETION_GRACE_MS
from odradek.core.errors import ErrorCode
from odradek.core.wire import tokens
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from odradek.core.wire.scram import AlterUserScramCredentialsRequest, ScramCredentialDeletion
from odradek.sim.clients.client import Client, ClientOperation, Connect, Program, Sleep
from odradek.sim.clients.forgeries import AS_TOKEN, OTHER, PLAIN_FORGERIES, SCRAM_FORGERIES, ScramLogin
from odradek.sim.plans.plan import USER, ClientPlan, Plan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.access import GUEST
from odradek.sim.workloads.logins import PASSWORD
from odradek.sim.world import Violation
from odradek.sim.world.disturbances import PAUSED, Part
from odradek.sim.world.randomness import chosen

OWN: Final = ScramLogin("forger", PASSWORD)
ADMIN: Final = ScramLogin("first", PASSWORD)
REFUSED: Final = "forged logins refused"
ENDED: Final = "sessions and tokens that were refused after their end"
LEFT: Final = "sessions and tokens that ended with their user"
TOKEN_MS: Final = 1500
PROPAGATION_MS: Final = 2000
"""Without faults, every node has applied a decision of the controller within this time."""

Exchange = Generator[ClientOperation, Any, Any]
Scene = Callable[[Client, str], Program]


def fits(plan: Plan) -> bool:
    """The workload needs the SASL listeners of `logins`."""
    return "logins" in plan.workloads


def extend(plan: Plan, rng: Random) -> Plan:
    """Add one client that forges logins, one that lets its sessions expire, and one that uses delegation tokens."""
    clients = [
        ClientPlan(name=kind, kind=kind, start_ms=0, ops=ops, gap_ms=plan.safety_ms // ops, options={USER: OWN.user})
        for kind, ops in (("forger", 30), ("sleeper", 2), ("bearer", 6))
    ]
    plan = configured(plan, {"delegation.token.secret.key": "simulated"}, {})
    return attrs.evolve(plan, clients=(*plan.clients, *clients))


def attach(run: Simulation) -> None:
    """Register the programs. At the end no node may accept a token that was revoked, or a user that was deleted."""
    forger = Forger(run)
    run.programs |= {"forger": forger.forger, "sleeper": forger.sleeper, "bearer": forger.bearer}
    run.final_programs["revoked"] = forger.last


class Forger:
    """This class has the programs of the workload. They log in by themselves, each time on a new connection."""

    def __init__(self, run: Simulation) -> None:
        self.run = run
        self.revoked: list[ScramLogin] = []
        self.scenes: list[Scene] = [
            *[partial(self._forged, what, forge(OWN)) for what, forge in SCRAM_FORGERIES.items()],
            *[partial(self._plain, what) for what in PLAIN_FORGERIES],
            *(self._replayed, self._half_done, self._without_handshake, self._other_mechanism),
            partial(self._renewed, "a renewal as another user", OWN._replace(user=OTHER)),
            partial(self._renewed, "a renewal with another password", OWN._replace(password="guess")),
        ]

    def forger(self, client: Client) -> Program:
        """Play the scenes of forged logins in a random order, each against a random node."""
        left: list[Scene] = []
        while client.more():
            yield client.gap()
            left, node = left or client.rng.sample(self.scenes, len(self.scenes)), chosen(client.rng, client.nodes)
            if (yield Connect(node)):
                yield from left.pop()(client, node)

    # Exchanges: each returns the last response, or None if the connection ended ------------------------------------

    def _begin(self, client: Client, node: str, mechanism: str, message: bytes) -> Exchange:
        response = yield from client.request(SaslHandshakeRequest(mechanism=mechanism), at=node)
        if not _accepted(response):
            return response
        return (yield from client.request(SaslAuthenticateRequest(auth_bytes=message), at=node))

    def _scram(self, client: Client, node: str, login: ScramLogin, last: list[bytes] | None = None) -> Exchange:
        """Perform a SCRAM exchange. The final message is appended to `last`; if `last` already has one, that one is
        replayed instead."""
        response = yield from self._begin(client, node, SCRAM_256, login.first(client.name))
        if not _accepted(response):
            return response
        last = [] if last is None else last
        last.append(login.last(client.name, bytes(response.auth_bytes)))
        return (yield from client.request(SaslAuthenticateRequest(auth_bytes=last[0]), at=node))

    def _logged_in(self, client: Client, node: str, login: ScramLogin = OWN) -> Exchange:
        """Log in on a new connection. Returns the last response, or None if the login did not succeed."""
        response = (yield from self._scram(client, node, login)) if (yield Connect(node)) else None
        if response is not None and response.error_code and login is OWN and not self.run.plan.beyond:
            raise Violation("RightPasswordLogsIn", f"{node} refused {client.name}")
        return response if _accepted(response) else None

    def _refused(self, client: Client, node: str, what: str, response: Any) -> Program:
        """Check that a forged login was rejected, and that its connection then serves neither a request nor a correct
        login."""
        if _accepted(response):
            raise Violation("ForgedLoginIsRefused", f"{node} accepted {what}")
        client.world.count(REFUSED, response is not None)
        if (
            client.rng.random() < 0.3
            and response is not None
            and _accepted((yield from self._scram(client, node, OWN)))
        ):
            raise Violation("ForgedLoginIsRefused", f"{node} allowed a second attempt after {what}")
        yield from self._unserved(client, node, what)

    def _unserved(self, client: Client, node: str, what: str) -> Program:
        if (yield from client.request(MetadataRequest(topics=()), at=node)) is not None:
            raise Violation("NoServiceWithoutLogin", f"{node} answered a request after {what}")

    # Scenes ------------------------------------------------------------------------------------------------------

    def _forged(self, what: str, login: ScramLogin, client: Client, node: str) -> Program:
        yield from self._refused(client, node, f"SCRAM with {what}", (yield from self._scram(client, node, login)))

    def _plain(self, what: str, client: Client, node: str) -> Program:
        message = PLAIN_FORGERIES[what].format(user=OTHER, password=PASSWORD).encode()
        response = yield from self._begin(client, node, PLAIN, message)
        yield from self._refused(client, node, f"PLAIN with {what}", response)

    def _replayed(self, client: Client, node: str) -> Program:
        last: list[bytes] = []
        if _accepted((yield from self._scram(client, node, OWN, last))) and (yield Connect(node)):
            response = yield from self._scram(client, node, OWN, last)
            yield from self._refused(client, node, "the messages of an earlier login", response)

    def _half_done(self, client: Client, node: str) -> Program:
        yield from self._begin(client, node, SCRAM_256, OWN.first(client.name))
        yield from self._unserved(client, node, "half a login")

    def _without_handshake(self, client: Client, node: str) -> Program:
        response = yield from client.request(
            SaslAuthenticateRequest(auth_bytes=f"\0{OTHER}\0{PASSWORD}".encode()), at=node
        )
        yield from self._refused(client, node, "a login without a handshake", response)

    def _other_mechanism(self, client: Client, node: str) -> Program:
        response = yield from client.request(SaslHandshakeRequest(mechanism=SCRAM_512), at=node)
        yield from self._refused(client, node, "a mechanism that is not enabled", response)

    def _renewed(self, what: str, login: ScramLogin, client: Client, node: str) -> Program:
        response = yield from self._logged_in(client, node)
        if response is not None and response.session_lifetime_ms:
            yield from self._refused(client, node, what, (yield from self._scram(client, node, login)))

    def sleeper(self, client: Client) -> Program:
        """Send a request after the end of a session, and check that it is not served. A node that was paused is
        excused, because it may read the request before it checks its timers."""
        while client.more() and not client.final:
            node = chosen(client.rng, client.nodes)
            response = yield from self._logged_in(client, node)
            if response is not None and response.session_lifetime_ms:
                began = client.world.now
                yield Sleep(response.session_lifetime_ms + 100)
                client.world.count(ENDED, node in client.channels)
                served = yield from client.request(MetadataRequest(topics=()), at=node)
                paused_until = self.run.world.disturbances.disturbed_until(node, [Part.PROCESS], PAUSED)
                if served is not None and paused_until < began:
                    raise Violation("NoServiceWithoutLogin", f"{node} answered after the end of a session")
            yield Sleep(1000)

    # Tokens ------------------------------------------------------------------------------------------------------

    def bearer(self, client: Client) -> Program:
        """Create a delegation token in each round. Either misuse and revoke it, or let it expire."""
        while client.more():
            yield client.gap()
            node, brief = chosen(client.rng, client.nodes), client.left % 2
            if not (yield from self._logged_in(client, node)):
                continue
            request = tokens.CreateDelegationTokenRequest(max_lifetime_ms=TOKEN_MS if brief else -1)
            token = yield from client.request(request, at=node)
            if not _accepted(token):
                continue
            login = ScramLogin(token.token_id, b64encode(token.hmac).decode(), extension=AS_TOKEN)
            if brief:
                yield from self._outlive(client, node, login, token.expiry_timestamp_ms)
                continue
            yield from self._misuse(client, node, login, bytes(token.hmac))
            revoke = tokens.ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=-1)
            if (yield from self._logged_in(client, node)) and _accepted((yield from client.request(revoke, at=node))):
                self.revoked.append(login)

    def _misuse(self, client: Client, node: str, login: ScramLogin, secret: bytes) -> Program:
        """Check that neither another user nor a session of the token itself can create, see or change a token."""
        what = chosen(client.rng, tuple(SCRAM_FORGERIES))
        if (yield Connect(node)):
            yield from self._forged(f"a token and {what}", SCRAM_FORGERIES[what](login), client, node)
        renew = tokens.RenewDelegationTokenRequest(hmac=secret, renew_period_ms=-1)
        revoke = tokens.ExpireDelegationTokenRequest(hmac=secret, expiry_time_period_ms=-1)
        guarded = "access" in self.run.plan.workloads
        create = tokens.CreateDelegationTokenRequest(owner_principal_type="User", owner_principal_name=OWN.user)
        describe = tokens.DescribeDelegationTokenRequest(owners=None)
        for user_login in (login, OWN._replace(user=GUEST)):
            if not (yield from self._logged_in(client, node, user_login)):
                continue
            for request in (renew, revoke, *((create, describe) if guarded or user_login is login else ())):
                response = yield from client.request(request, at=node)
                if _accepted(response) and getattr(response, "tokens", True):
                    name = "a token's session" if user_login is login else user_login.user
                    raise Violation("TokensAsIssued", f"{node} served {type(request).__name__} of {name}")

    def _outlive(self, client: Client, node: str, login: ScramLogin, end_ms: int) -> Program:
        """Check that a token is rejected after its expiry. The expiry is a time on the node's wall clock, which faults
        may move."""
        host = self.run.hosts[node]
        yield Sleep(TOKEN_MS + 100)
        clock, over = (host.skew_ms, host.boots), host.now.wall > end_ms
        response = yield from self._logged_in(client, node, login)
        if over and clock == (host.skew_ms, host.boots):
            if response is not None:
                raise Violation("TokensAsIssued", f"{node} accepted a token after its end")
            client.world.count(ENDED)

    def last(self, client: Client) -> Program:
        """Delete the SCRAM user of this workload, and check that neither it nor a revoked delegation token can log in.
        The check is left out if the run has faults that may destroy data, because a revocation may then be lost."""
        if self.run.plan.beyond:
            return
        is_deleted = yield from self._delete_user(client)
        for node in client.nodes:
            if is_deleted and (yield Connect(node)):
                yield from self._forged("a user that was deleted", OWN, client, node)
            for login in self.revoked:
                if (yield from self._logged_in(client, node, login)):
                    raise Violation("TokensAsIssued", f"{node} accepted a token that was revoked")
                client.world.count(ENDED)

    def _delete_user(self, client: Client) -> Generator[ClientOperation, Any, bool]:
        """Delete the user while it has a token and a session at each node, and check that they end. Returns whether
        the deletion has succeeded."""
        nodes = []
        for node in client.nodes:
            if (yield from self._logged_in(client, node)):
                nodes.append(node)
        if not nodes:
            return False
        token = yield from client.request(tokens.CreateDelegationTokenRequest(), at=nodes[0])
        request = AlterUserScramCredentialsRequest(deletions=(ScramCredentialDeletion(name=OWN.user, mechanism=1),))
        response = yield from client.request(request, at=nodes[0])
        if response is not None and response.results[0].error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            node = nodes.pop(0)  # A client has one connection to each node, which the administrator needs now.
            yield from self._logged_in(client, node, ADMIN)
            response = yield from client.request(request, at=node)
        if response is None or response.results[0].error_code:
            yield Sleep(PROPAGATION_MS)
            return False
        if self.run.plan.emulates_kafka:  # As in Kafka, they outlive their user.
            yield Sleep(PROPAGATION_MS)
            return True
        end_ms = max(host.now.wall for host in self.run.hosts.values()) + DELETION_GRACE_MS
        yield Sleep(DELETION_GRACE_MS + PROPAGATION_MS)
        for node in nodes:
            if (yield from client.request(MetadataRequest(topics=()), at=node)) is not None:
                raise Violation("LoginEndsWithUser", f"{node} served a session of a deleted user")
            if _accepted(token) and self.run.hosts[node].now.wall > end_ms:
                login = ScramLogin(token.token_id, b64encode(token.hmac).decode(), extension=AS_TOKEN)
                if (yield from self._logged_in(client, node, login)):
                    raise Violation("LoginEndsWithUser", f"{node} accepted a token of a deleted user")
            client.world.count(LEFT)
        return True


def _accepted(response: Any) -> bool:
    return response is not None and not response.error_code
