"""This module defines what all SASL mechanisms share: the two sides of an exchange of messages, and its results.

Invariant: no result and no error contains a secret.
"""

from typing import Final, NamedTuple, Protocol

MESSAGE_BYTES_MAX: Final = 64 * 1024
"""The maximum size of a SCRAM message, which an unfinished login keeps in memory, and of the message of a server. Other
messages are bounded only by `sasl.server.max.receive.size`."""

OTHER_USER: Final = "the authorization id differs from the user name: leave it empty"


class LoginFailed(Exception):
    """This exception ends a failed login. Its text may be sent to the peer. `why` and `user` are for the log only,
    because they may reveal whether a user exists."""

    def __init__(self, text: str, why: str = "", user: str = "") -> None:
        super().__init__(text)
        self.why = why or text
        self.user = user[:200]


class MechanismDisabled(LoginFailed):
    """The server has responded that it does not offer the client's mechanism."""


class StoredCredential(NamedTuple):
    """A SCRAM user or a delegation token in the cluster's metadata."""

    name: str
    """The name of the user, or the id of the token."""
    is_token: bool


class AuthenticatedIdentity(NamedTuple):
    """This is the identity of an authenticated client."""

    principal: str
    until: int | None = None
    """When the credential expires, in milliseconds since 1970, or None for never."""
    credential: StoredCredential | None = None
    """What the client authenticated with, if that can be deleted while the node runs."""

    @property
    def by_token(self) -> bool:
        """Whether the client authenticated with a delegation token."""
        return self.credential is not None and self.credential.is_token


class Verifier(Protocol):
    """The server's side of one exchange."""

    def step(self, message: bytes, wall: int) -> tuple[bytes, AuthenticatedIdentity | None]:
        """Return the response to a message and, after the last message, the identity. Raises `LoginFailed`."""


class Prover(Protocol):
    """The client's side of one exchange."""

    def first(self) -> bytes:
        """Return the client's first message of the exchange."""

    def step(self, response: bytes) -> bytes | None:
        """Process the server's response, and return the client's next message, or None when the login is complete.
        Raises `LoginFailed`."""


def text_of(message: bytes) -> str:
    """Decode a SASL message as UTF-8. Raises `LoginFailed` if it is too large or not valid UTF-8."""
    if len(message) > MESSAGE_BYTES_MAX:
        raise LoginFailed(f"a SASL message has {len(message)} bytes, at most {MESSAGE_BYTES_MAX} are allowed")
    return text_of_any_size(message)


def text_of_any_size(message: bytes) -> str:
    """Decode a SASL message that is not kept. Raises `LoginFailed` if it is not valid UTF-8."""
    try:
        return message.decode()
    except UnicodeDecodeError:
        raise LoginFailed("a SASL message is not UTF-8") from None


def escaped(name: str) -> str:
    """Escape ',' and '=' in a user name, so that it can stand in a comma-separated SASL message (RFC 5802 §5.1)."""
    return name.replace("=", "=3D").replace(",", "=2C")


def unescaped(name: str) -> str:
    """Decode a user name that `escaped` has encoded. Any other `=` stays, because kafka-python escapes nothing."""
    return name.replace("=2C", ",").replace("=3D", "=")
