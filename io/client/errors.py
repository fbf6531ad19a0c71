"""This module defines the client's exceptions. Their text can be shown to the user, and says what to do where that is
known.

Invariant: the text of a `ClientError` is one line.
"""

from odradek.core.errors import RETRIABLE as RETRIABLE  # noqa: PLC0414 - it is exported
from odradek.core.errors import ErrorCode

ADMIN_RETRIABLE = (ErrorCode.NOT_CONTROLLER, ErrorCode.THROTTLING_QUOTA_EXCEEDED)
"""The errors of admin requests that are retried; unknown topics are not among them."""

UNCERTAIN = frozenset(
    {ErrorCode.REQUEST_TIMED_OUT, ErrorCode.NETWORK_EXCEPTION, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND}
)
"""The error codes after which the request may still take effect."""

ADVICE = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "it does not exist: `odradek topic list` shows the topics",
    ErrorCode.TOPIC_ALREADY_EXISTS: "it already exists: with --if-not-exists this is not an error",
    ErrorCode.MESSAGE_TOO_LARGE: "a record is larger than the topic's max.message.bytes: raise that with "
    "`odradek topic alter TOPIC -c max.message.bytes=N`",
    ErrorCode.NON_EMPTY_GROUP: "the group has members: stop its consumers first",
    ErrorCode.GROUP_ID_NOT_FOUND: "the group does not exist: `odradek group list` shows the groups",
    ErrorCode.UNKNOWN_MEMBER_ID: "the group has members: stop its consumers first",
    ErrorCode.TOPIC_DELETION_DISABLED: "the broker has delete.topic.enable=false",
    ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED: "set delegation.token.secret.key on every node",
    ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED: "log in with a password or a certificate, and not with a token",
    ErrorCode.INVALID_REPLICATION_FACTOR: "there are not enough brokers: use a smaller -r",
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL: "the other members use another assignment strategy than 'range'",
    ErrorCode.UNSUPPORTED_VERSION: "the broker does not support that",
    ErrorCode.LEADER_NOT_AVAILABLE: "no broker serves it now: `odradek partition list` shows its replicas; the logs of "
    "these brokers say why",
    ErrorCode.KAFKA_STORAGE_ERROR: "the broker's disk is full or damaged, or its bucket has lost the records: "
    "`odradek cluster health` says which",
    **dict.fromkeys(
        (code for code in ErrorCode if code.name.endswith("_AUTHORIZATION_FAILED")),
        "this user lacks a right: the broker's log names it, and `odradek acl add` grants it",
    ),
    ErrorCode.TRANSACTIONAL_ID_NOT_FOUND: "it does not exist: `odradek txn list` shows the transactional ids",
    ErrorCode.INVALID_GROUP_ID: "a group's name cannot be empty",
}


class ClientError(Exception):
    """An operation failed; the text says why and what to do."""

    retriable = False
    """Whether a retry may help."""
    uncertain = False
    """Whether the broker may have done what was requested."""
    code: ErrorCode | None = None
    """The broker's error code, if it sent one."""


class Unreachable(ClientError):
    """Raised when a connection cannot be opened, when it closes, or when no response arrives in time."""

    def __init__(self, text: str, *, retriable: bool = True, uncertain: bool = False) -> None:
        super().__init__(text)
        self.reason = text
        """What failed, without the advice for a user of the command line."""
        self.retriable = retriable
        self.uncertain = uncertain


class NoBroker(Unreachable):
    """No bootstrap server of a new client accepts a connection, so the address is probably wrong."""

    def __init__(self, text: str) -> None:
        super().__init__(self.with_advice(text, "-b"), retriable=False)
        self.reason = text

    @staticmethod
    def with_advice(reason: str, option: str | None) -> str:
        """Return the error message `reason` with advice for a user of the command line. `option` is the command's
        option for the broker's address, or None if the command has no such option."""
        message = f"{reason}: is a broker running there?"
        return message if option is None else f"{message} Use {option} to name another"


class TimedOut(Unreachable):
    """The deadline of the client has passed."""

    def __init__(self, text: str, *, uncertain: bool = False) -> None:
        super().__init__(text, retriable=False, uncertain=uncertain)


class NotAuthenticated(ClientError):
    """A login or a certificate was refused, by either side, or the broker requires one."""


class MechanismNotOffered(NotAuthenticated):
    """The listener has not enabled the client's SASL mechanism, so the credentials were not tested."""


class TlsFailed(NotAuthenticated):
    """The TLS handshake has failed, so no SASL credentials were tested."""


class Unsupported(ClientError):
    """The broker has no version of an API in common with this client."""


class Garbled(ClientError):
    """The peer sent an invalid response: most likely it is not a Kafka broker, or requires TLS."""


class ServerError(ClientError):
    """The broker responded with an error code."""

    code: ErrorCode

    def __init__(self, code: int, what: str, message: str | None = None) -> None:
        self.code = code_of(code)
        self.what = what
        self.retriable = self.code in RETRIABLE
        self.uncertain = self.code in UNCERTAIN
        why = " ".join((message or ADVICE.get(self.code) or "").split())
        if message and self.code in (ErrorCode.TOPIC_ALREADY_EXISTS, ErrorCode.NON_EMPTY_GROUP):
            why = ADVICE[self.code]
        name = self.code.name if self.code == code else f"error code {code}"
        super().__init__(f"{what}: {why} ({name})" if why else f"{what}: {name}")


def code_of(number: int) -> ErrorCode:
    """The error code of a number; unknown codes become UNKNOWN_SERVER_ERROR."""
    try:
        return ErrorCode(number)
    except ValueError:
        return ErrorCode.UNKNOWN_SERVER_ERROR


def check(code: int, what: str, message: str | None = None) -> None:
    """Raise `ServerError` unless the code is NONE. `what` names the subject of the request for the error message, such
    as "topic orders"."""
    if code != ErrorCode.NONE:
        raise ServerError(code, what, message)


def error_of(code: int, what: str, message: str | None = None) -> ServerError | None:
    """Return the `ServerError` for an error code, or None if the code is NONE. The arguments are those of `check`."""
    return ServerError(code, what, message) if code != ErrorCode.NONE else None


def is_denied(error: ClientError) -> bool:
    """Whether the error is an authorization failure."""
    return error.code is not None and error.code.name.endswith("_AUTHORIZATION_FAILED")
