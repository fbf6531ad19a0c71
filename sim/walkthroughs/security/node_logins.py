"""This walkthrough lets a broker log in to a controller that a script plays (`docs/operating/sasl.md`).

The script has the server's side of SCRAM-SHA-256 (RFC 5802) and of OAUTHBEARER (RFC 7628), and can make one mistake.
"""

import hmac
from base64 import b64encode
from enum import Enum, auto
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.events import Provided
from odradek.core.wire import interpret
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import APIS
from odradek.core.wire.sasl import SaslAuthenticateResponse, SaslHandshakeResponse
from odradek.core.wire.versions import ApiVersion, ApiVersionsResponse
from odradek.sim.clients.issuer import message
from odradek.sim.plans.plan import PORT, QUORUM_PORT
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.requests.connection import tag_section
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security.admin_requests import SHA_256, salted
from odradek.sim.world.net import Conn

SCRAM: Final = "SCRAM-SHA-256"
BEARER: Final = "OAUTHBEARER"
TOKEN: Final = "token.of.broker"
LOGIN_KEYS: Final = (ApiKey.API_VERSIONS, ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE)
BROKER: Final = {
    "process.roles": "broker",
    "listeners": f"PLAINTEXT://w1:{PORT}",
    "controller.quorum.voters": f"2@scripted:{QUORUM_PORT}",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "sasl.username": "node",
    "sasl.password": "secret",
    "sasl.oauthbearer.token.endpoint.url": "file:///token",
}


class Mistake(Enum):
    """The way in which the controller departs from a successful login."""

    NONE = auto()
    OTHER_MECHANISM = auto()
    NO_SASL = auto()
    ERROR_WITHOUT_MESSAGE = auto()
    ERROR_AS_CHALLENGE = auto()
    OTHER_NONCE = auto()
    FEW_ITERATIONS = auto()
    MANY_ITERATIONS = auto()
    OTHER_PASSWORD = auto()
    SHORT_FRAME = auto()
    LONG_FRAME = auto()


CASES: Final = (
    (SCRAM, Mistake.NONE, 2, ""),
    (SCRAM, Mistake.OTHER_MECHANISM, 0, "use PLAIN"),
    (SCRAM, Mistake.NO_SASL, 0, "expects no SASL"),
    (SCRAM, Mistake.ERROR_WITHOUT_MESSAGE, 1, "58"),
    (SCRAM, Mistake.ERROR_AS_CHALLENGE, 1, "invalid"),
    (SCRAM, Mistake.OTHER_NONCE, 1, "nonce"),
    (SCRAM, Mistake.FEW_ITERATIONS, 1, "4095 iterations"),
    (SCRAM, Mistake.MANY_ITERATIONS, 1, "16385 iterations"),
    (SCRAM, Mistake.OTHER_PASSWORD, 2, "does not know the password"),
    (SCRAM, Mistake.SHORT_FRAME, 1, ""),
    (SCRAM, Mistake.LONG_FRAME, 1, ""),
    (BEARER, Mistake.NONE, 1, ""),
    (BEARER, Mistake.ERROR_AS_CHALLENGE, 1, "invalid_token"),
)
"""A mechanism, a mistake, the number of SASL messages that the broker sends, and words of the reason in its log."""


class ScriptedLogin:
    """The controller's end of one connection. It implements `net.End`, and responds only to requests of the login."""

    def __init__(self, mistake: Mistake) -> None:
        self.mistake = mistake
        self.messages: list[bytes] = []
        """The SASL messages of the broker."""
        self.is_trusted = False
        """Whether the broker has sent a request that is not part of the login."""
        self.is_closed = False
        self._challenge = b""

    def arrived(self, conn: Conn, data: bytes) -> None:
        key = int.from_bytes(data[4:6])
        version = int.from_bytes(data[6:8])
        if key not in LOGIN_KEYS:
            self.is_trusted = True
            return
        is_flexible = APIS[key].is_flexible(version)
        header_bytes = 14 + int.from_bytes(data[12:14]) + is_flexible
        request, _ = interpret.read(APIS[key].request, version, data[header_bytes:])
        frame = data[8:12]  # The correlation id.
        if is_flexible and key != ApiKey.API_VERSIONS:
            frame += tag_section((9, b"a field of a later release"))
        frame += interpret.write(self._response(key, request), version)
        if key == ApiKey.SASL_AUTHENTICATE:
            frame = {Mistake.SHORT_FRAME: frame[:4], Mistake.LONG_FRAME: frame + b"\0"}.get(self.mistake, frame)
        conn.send(to_server=False, data=len(frame).to_bytes(4) + frame)

    def broke(self, conn: Conn) -> None:
        self.is_closed = True

    def _response(self, key: int, request: Any) -> Any:
        if key == ApiKey.API_VERSIONS:
            served = [
                ApiVersion(api_key=api.key, min_version=api.lowest, max_version=api.highest) for api in APIS.values()
            ]
            return ApiVersionsResponse(api_keys=tuple(served))
        if key == ApiKey.SASL_HANDSHAKE:
            if self.mistake is Mistake.OTHER_MECHANISM:
                return SaslHandshakeResponse(error_code=ErrorCode.UNSUPPORTED_SASL_MECHANISM, mechanisms=("PLAIN",))
            if self.mistake is Mistake.NO_SASL:
                return SaslHandshakeResponse(error_code=ErrorCode.ILLEGAL_SASL_STATE)
            return SaslHandshakeResponse(mechanisms=(request.mechanism,))
        self.messages.append(bytes(request.auth_bytes))
        if self.mistake is Mistake.ERROR_WITHOUT_MESSAGE:
            return SaslAuthenticateResponse(error_code=ErrorCode.SASL_AUTHENTICATION_FAILED, error_message=None)
        if self.mistake is Mistake.ERROR_AS_CHALLENGE:
            return SaslAuthenticateResponse(auth_bytes=b'{"status":"invalid_token"}')
        return SaslAuthenticateResponse(auth_bytes=b"" if self.messages == [message(TOKEN)] else self._scram_message())

    def _scram_message(self) -> bytes:
        first = self.messages[0].removeprefix(b"n,,")
        if len(self.messages) == 1:
            nonce = b"other" if self.mistake is Mistake.OTHER_NONCE else first.partition(b",r=")[2]
            iterations = {Mistake.FEW_ITERATIONS: 4095, Mistake.MANY_ITERATIONS: 16385}.get(self.mistake, 4096)
            self._challenge = b"r=%bserver,s=%b,i=%d" % (nonce, b64encode(b"salt"), iterations)
            return self._challenge
        password = "other" if self.mistake is Mistake.OTHER_PASSWORD else "secret"
        server_key = hmac.digest(salted(SHA_256, password, b"salt", 4096), b"Server Key", "sha256")
        signed = b",".join((first, self._challenge, self.messages[1].partition(b",p=")[0]))
        return b"v=" + b64encode(hmac.digest(server_key, signed, "sha256"))


class OneConnection:
    """A listener of the simulated network that accepts a single connection."""

    def __init__(self, login: ScriptedLogin) -> None:
        self._unused = [login]

    def accepts(self, port: int) -> bool:
        return bool(self._unused)

    def opened(self, conn: Conn) -> ScriptedLogin:
        return self._unused.pop()


def nodes_check_whom_they_log_in_to(sandbox: Sandbox) -> None:
    """A broker sends requests to a controller only after a complete login. With SCRAM, the controller must prove that
    it knows the password too. At any mistake the broker sends nothing more, and closes the connection."""
    cluster = SandboxCluster(sandbox, nodes=1)
    cluster.stop()
    cluster.hosts["w1"].wipe()
    for mechanism, mistake, messages, words in CASES:
        earlier = len(cluster.logged("cannot log in"))
        login = _attempt(cluster, mechanism, mistake)
        what = f"a login with {mechanism} and the mistake {mistake.name}"
        sandbox.expect(f"whether {what} succeeds", login.is_trusted, mistake is Mistake.NONE)
        sandbox.expect(f"the number of messages in {what}", len(login.messages), messages)
        reasons = [line["why"] for line in cluster.logged("cannot log in")[earlier:]]
        sandbox.require(words in "".join(reasons), f"{what} is logged with {reasons}, which lacks {words!r}")


def _attempt(cluster: SandboxCluster, mechanism: str, mistake: Mistake) -> ScriptedLogin:
    """Run the broker until its first login has ended. The walkthrough provides the token in place of the driver."""
    sandbox = cluster.sandbox
    login = ScriptedLogin(mistake)
    sandbox.net.listeners["scripted", QUORUM_PORT] = OneConnection(login)
    cluster.reconfigure(BROKER | {"sasl.mechanism.controller.protocol": mechanism})
    host = cluster.hosts["w1"]
    host.start()
    if mechanism == BEARER:
        host.post(Provided("CONTROLLER", token=TOKEN))
    has_ended = sandbox.run_until(lambda: login.is_trusted or login.is_closed, 1000)
    sandbox.require(has_ended, f"a login with the mistake {mistake.name} does not end")
    host.kill()
    sandbox.sleep(50)
    return login
