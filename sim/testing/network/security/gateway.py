"""A gateway ends TLS and SASL at the client's end of one connection, as a sidecar proxy would.

It recognises both by the bytes that the client sends, so one address serves all four security protocols. It does no
I/O, and serves simulated sockets and the relays of real time alike.

Invariant: servers, digests and reports see only plain text without a login.
"""

import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from odradek.core.security.sasl.exchange import LoginFailed
from odradek.sim.testing.network.security.authority import Authority
from odradek.sim.testing.network.security.logins import Login

CLIENT_HELLO: Final = b"\x16\x03"
"""The first bytes of TLS. As the size of a Kafka request they would mean more than 350 MiB."""
STARTTLS: Final = b"STARTTLS\r\n"
"""After this command of SMTP, the next bytes of the client may begin TLS."""
RECORD_BYTES_MAX: Final = 1 << 14
TRUST_ADVICE: Final = "Let it trust the test authority: in --env, {ca} is its PEM file and {truststore} one for Java"

_wrap_bio: Final = ssl.SSLContext.wrap_bio
"""The real method, which the process of a simulation replaces for the Python code of services."""


class Credentials:
    """These are the certificates and passwords of one run."""

    def __init__(self, authority: Authority, passwords: dict[str, str]) -> None:
        self.authority = authority
        self.passwords = passwords
        """The password of each SCRAM user."""
        self.implicit_tls: set[str] = set()
        """The `host:port` of each stand-in whose clients begin with TLS, and get no byte before that (RFC 8314)."""


class Gateway:
    """This is the gateway to the server that the client knows as `host`. `report` gets the reason if it refuses the
    client, as the rest of a sentence about that client. `stand_in` is the server's address if it is a stand-in."""

    def __init__(
        self, credentials: Credentials, host: str, is_kafka: bool, report: Callable[[str], object], stand_in: str = ""
    ) -> None:
        self.to_client = bytearray()
        """The bytes for the client. The caller removes what it has delivered."""
        self.is_closed = False
        """Whether the connection ends once `to_client` is delivered."""
        self._authority = credentials.authority
        self._host = host
        self._report = report
        self._login = Login(credentials.passwords, self.from_server) if is_kafka else None
        self._needs_tls = stand_in in credentials.implicit_tls
        self._has_begun = False
        self._tls: ssl.SSLObject | None = None
        self._unsent = b""
        """What the server has sent during the handshake, such as the greeting of SMTP."""
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()

    @property
    def uses_tls(self) -> bool:
        return self._tls is not None

    @property
    def awaits_handshake(self) -> bool:
        """Whether the client must not yet get what the server has sent."""
        return self._needs_tls and self._tls is None

    def from_client(self, data: bytes) -> bytes:
        """Take bytes that the client has sent, and return the plain text for the server."""
        if self.is_closed or not data:
            return b""
        if not self._has_begun and CLIENT_HELLO.startswith(data[:2]):
            self._tls = _wrap_bio(
                self._authority.server_context(self._host), self._incoming, self._outgoing, server_side=True
            )
        self._has_begun = self._tls is not None or data[: len(STARTTLS) + 1].upper() != STARTTLS
        try:
            plain = data if self._tls is None else self._decrypt(self._tls, data)
            return plain if self._login is None else self._login.filter(plain)
        except ssl.SSLError as error:
            self._report(f"could not use TLS with {self._host} ({error.reason}). {TRUST_ADVICE}")
        except LoginFailed as error:
            self._report(f"could not log in: {error}")
        self.is_closed = True
        return b""

    def from_server(self, plain: bytes) -> None:
        """Add what the server has sent to `to_client`."""
        if self._tls is None and not self._needs_tls:
            self.to_client += plain
        elif self._tls is None or self._tls.version() is None:
            self._unsent += plain
        elif (plain or self._unsent) and not self.is_closed:
            self._tls.write(self._unsent + plain)
            self._unsent = b""
            self.to_client += self._outgoing.read()

    def _decrypt(self, tls: ssl.SSLObject, data: bytes) -> bytes:
        self._incoming.write(data)
        plain = bytearray()
        try:
            with suppress(ssl.SSLWantReadError):
                while record := tls.read(RECORD_BYTES_MAX):
                    plain += record
                self.is_closed = True  # The client has sent close_notify, and may wait for the server's.
                tls.unwrap()
        finally:
            self.to_client += self._outgoing.read()
        self.from_server(b"")
        return bytes(plain)
