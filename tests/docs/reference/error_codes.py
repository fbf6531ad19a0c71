"""The error codes, from the broker's table, the client libraries, and the causes in `error_codes.toml`."""

import tomllib
from collections.abc import Iterable, Iterator
from pathlib import Path

import kafka.errors
from confluent_kafka import KafkaError

from odradek.core.errors import RETRIABLE, ErrorCode

CAUSES = {
    subject: {ErrorCode[name]: cause for name, cause in causes.items()}
    for subject, causes in tomllib.loads(Path(__file__).with_suffix(".toml").read_text("utf-8")).items()
}

RETRIABLE_ONLY_IN_JAVA = {
    ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
    ErrorCode.INVALID_FETCH_SESSION_EPOCH,
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
    ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE,
    ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE,
    ErrorCode.ELECTION_NOT_NEEDED,
}
"""Java has a RetriableException for these codes, but Odradek's own client does not just send the same request again."""

FOR_MIRRORS = (ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT, ErrorCode.INCONSISTENT_TOPIC_ID)
BETWEEN_NODES = (
    ErrorCode.STALE_BROKER_EPOCH,
    ErrorCode.PRINCIPAL_DESERIALIZATION_FAILURE,
    ErrorCode.SNAPSHOT_NOT_FOUND,
    ErrorCode.POSITION_OUT_OF_RANGE,
    ErrorCode.DUPLICATE_BROKER_REGISTRATION,
    ErrorCode.INELIGIBLE_REPLICA,
    ErrorCode.NEW_LEADER_ELECTED,
    ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE,
    ErrorCode.INVALID_REGISTRATION,
    ErrorCode.FENCED_STATE_EPOCH,
    ErrorCode.INVALID_VOTER_KEY,
)
NEVER_SENT = set(ErrorCode).difference(
    *CAUSES.values(), FOR_MIRRORS, BETWEEN_NODES, (ErrorCode.NONE, ErrorCode.NETWORK_EXCEPTION)
)
"""All other codes.  A test checks that the core does not use them, so a new code cannot go without its cause."""


def parts() -> Iterator[str]:
    yield "# Error codes"
    yield (
        "Search this page for the name, number or message that your client shows. Each entry gives librdkafka's "
        "message, the names in librdkafka and kafka-python, and the usual cause. "
        "[Troubleshooting](../using/troubleshooting.md) covers the most frequent errors in depth."
    )
    yield "Clients retry a *retriable* error until their timeout, so it needs your attention only if it persists."
    for subject, causes in CAUSES.items():
        yield f"## {subject}"
        for code, cause in causes.items():
            yield f"### {code.name}"
            retriable = ", retriable" if code in RETRIABLE | RETRIABLE_ONLY_IN_JAVA else ""
            spellings = ", ".join(_spellings(code))
            yield f"Code {code.value}{retriable}{spellings and ': '}{spellings}."
            yield cause
    yield "## Other codes"
    yield f"{_listed([ErrorCode.NETWORK_EXCEPTION])} comes from the client: the connection closed during a request."
    yield f"Only mirrors get {_listed(FOR_MIRRORS)}."
    yield f"Only nodes get {_listed(BETWEEN_NODES)}."
    yield f"Odradek never sends {_listed(NEVER_SENT)}."


def _spellings(code: ErrorCode) -> Iterator[str]:
    error = KafkaError(code.value)
    if not error.name().endswith("?"):  # librdkafka calls a code that it does not know `ERR_106?`.
        yield f'"{error.str()}"'
        if error.name() != code.name:
            yield f"`{error.name()}`"
    if code in kafka.errors.kafka_errors:
        yield f"`{kafka.errors.kafka_errors[code].__name__}`"


def _listed(codes: Iterable[ErrorCode]) -> str:
    return ", ".join(f"`{code.name}` ({code.value})" for code in sorted(codes))
