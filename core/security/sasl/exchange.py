"""What all mechanisms share: the two sides of an exchange, and its results.

Knows: that an exchange is a series of messages.  Does not know: their content, the requests that carry them.
Invariant: no result and no error contains a secret.
"""

from typing import Final, NamedTuple, Protocol

MESSAGE_BYTES_MAX: Final = 64 * 1024
"""The largest message of any mechanism; tokens with many claims have some kilobytes."""

OTHER_USER: Final = "the authorization id differs from the user name: leave it empty"


class LoginFailed(Exception):
    """The text is for the other side.  `why` and `user` are for the log only: they may tell whether a user exists."""

    def __init__(self, text: str, why: str = "", user: str = "") -> None:
        super().__init__(text)
        self.why = why or text
        self.user = user[:200]


class Proven(NamedTuple):
    """The identity of a client.  `until`: when its credential expires, in milliseconds since 1970; None for never."""

    principal: str
    until: int | None = None
    by_token: bool = False


class Verifier(Protocol):
    """The server's side of one exchange."""

    def step(self, message: bytes, wall: int) -> tuple[bytes, Proven | None]:
        """The answer to a message and, after the last one, the identity.  Raises `LoginFailed`."""


class Prover(Protocol):
    """The client's side of one exchange."""

    def first(self) -> bytes:
        """The first message."""

    def step(self, answer: bytes) -> bytes | None:
        """The next message; None when the login is complete.  Raises `LoginFailed`."""


def text_of(message: bytes) -> str:
    """A message as text.  Raises `LoginFailed`."""
    if len(message) > MESSAGE_BYTES_MAX:
        raise LoginFailed(f"a SASL message has {len(message)} bytes, at most {MESSAGE_BYTES_MAX} are allowed")
    try:
        return message.decode()
    except UnicodeDecodeError:
        raise LoginFailed("a SASL message is not UTF-8") from None


def escaped(name: str) -> str:
    """A user name as it is written between commas (RFC 5802 §5.1)."""
    return name.replace("=", "=3D").replace(",", "=2C")


def unescaped(name: str) -> str:
    """The reverse of `escaped`.  Any other `=` stays: kafka-python escapes nothing."""
    return name.replace("=2C", ",").replace("=3D", "=")
