"""This module adds SASL, delegation tokens and ACLs to the node that is fuzzed, and builds messages that nearly log in.

Invariant: a client without a password or a signed token gets no principal, and changes no file.
"""

from odradek.core import events as ev
from odradek.core.config.authentication import KEYS_URL, MECHANISMS, UNSIGNED
from odradek.core.connections import authenticator  # noqa: F401 - a node imports these two too late for coverage
from odradek.core.connections.session import ANONYMOUS
from odradek.core.security.sasl import web_tokens  # noqa: F401
from odradek.core.security.sasl.bearer import unsigned_token
from odradek.core.wire.frames import encode_request, payload
from odradek.core.wire.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from tests.fuzz.drawn import Draw, frames_from, spoiled
from tests.fuzz.world import BYSTANDER, FRAMES_PER_VISIT, World
from tests.support.logins import CLAIMS, SASL, USERS, Issuer, credentials

CONFIG = SASL | {
    **CLAIMS,
    UNSIGNED: "false",
    KEYS_URL: "file:/keys",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:alice",
    "connections.max.reauth.ms": "3600000",
}
KEYS = Issuer().key_set
SIGNED_WRONG = "eyJhbGciOiJFUzI1NiIsImtpZCI6Im9uZSJ9.e30." + "A" * 86
FIRST_MESSAGES = {
    "PLAIN": ("\0alice\0guess", "alice\0bob\0guess"),
    "SCRAM": ("n,,n=alice,r=x", "n,a=alice,n=alice,r=x,tokenauth=true"),
    "OAUTH": tuple(f"n,,\1auth=Bearer {token}\1\1" for token in (SIGNED_WRONG, unsigned_token("alice", 2 * 10**12))),
}


class GuardedWorld(World):
    """The strangers of a `visit` log in: as a super user, or as one without any right."""

    def __init__(self):
        self.user = "bob"
        super().__init__(CONFIG, USERS)

    def begin(self):
        super().begin()
        self.step(ev.Provided("SASL_PLAINTEXT", keys=KEYS))

    def connect(self, conn):
        super().connect(conn)
        attempt = credentials("PLAIN", "alice" if conn == BYSTANDER else self.user).attempt(0)
        while attempt.request is not None:
            attempt.on_response(self.ask_as_bystander(attempt.request.__wire__.key, 1, attempt.request, conn))

    def knock(self, data):
        """A client goes some way into a login, with damaged messages, and then sends any requests."""
        draw, conn, sizes = Draw(data), self.next_stranger, self.sizes()
        self.next_stranger += 1
        self.user = draw.choice(("alice", "bob"))
        super().connect(conn)
        mechanism, version, steps = draw.choice(MECHANISMS), draw.byte() % 2, draw.byte() % 4
        message = draw.choice(FIRST_MESSAGES[mechanism[:5]]).encode()
        if steps:
            self.ask_as_bystander(17, version, SaslHandshakeRequest(mechanism=mechanism), conn)
        for _ in range(steps - 1):
            message = bytes(spoiled(message, draw)) if draw.byte() % 2 else message
            wrapped = payload(encode_request(36, 1, 1, "", SaslAuthenticateRequest(auth_bytes=message)))
            self.step(ev.Received(conn, memoryview(bytearray(wrapped if version else message))))
            nonce = b"".join(self.sent.pop(conn, ())).partition(b"r=")[2].partition(b",")[0]
            message = b"c=biws,r=%b,p=%b=" % (nonce, b"A" * 43)
        for frame in frames_from(data[8:], self.known())[:FRAMES_PER_VISIT]:
            self.step(ev.Received(conn, memoryview(bytearray(frame))))
        self.run_out()

        session = self.node.broker.sessions[conn]
        assert (session.principal, session.pending_login is None, self.sizes()) == (ANONYMOUS, False, sizes)
        self.pass_time(draw.byte())
        self.step(ev.Closed(conn))
        self.sent.pop(conn, None)
        self.closed.discard(conn)
        assert not self.node.broker.authenticator.listeners["SASL_PLAINTEXT"].waiting

    def sizes(self):
        return {name: len(data) for name, data in self.files.content.items()}
