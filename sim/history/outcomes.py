"""This table classifies each protocol error: its operation had no effect (fail), or its outcome is unknown (info).

The table is frozen and changes only by review. An error that is wrongly moved from info to fail causes false reports of
aborted reads (G1a), and an error moved from fail to info hides real ones.

Invariant: an error is `fail` only if it is certain that there was no effect. Every name that is not listed is `info`.
"""

OK, FAIL, INFO = "ok", "fail", "info"

ALWAYS_REFUSED = frozenset(
    {
        "CLUSTER_AUTHORIZATION_FAILED",
        "GROUP_AUTHORIZATION_FAILED",
        "INVALID_RECORD",
        "INVALID_REQUIRED_ACKS",
        "INVALID_TIMESTAMP",
        "INVALID_TOPIC_EXCEPTION",
        "MESSAGE_TOO_LARGE",
        "RECORD_LIST_TOO_LARGE",
        "TOPIC_AUTHORIZATION_FAILED",
        "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
        "UNSUPPORTED_COMPRESSION_TYPE",
        "UNSUPPORTED_FOR_MESSAGE_FORMAT",
        "UNSUPPORTED_VERSION",
    }
)
"""Errors caused by the request itself: an earlier attempt with the same bytes got the same response."""

REFUSED_THIS_TIME = frozenset(
    {
        "BROKER_NOT_AVAILABLE",
        "CORRUPT_MESSAGE",
        "FENCED_INSTANCE_ID",
        "ILLEGAL_GENERATION",
        "INVALID_PRODUCER_EPOCH",
        "INVALID_PRODUCER_ID_MAPPING",
        "INVALID_TXN_STATE",
        "NOT_CONTROLLER",
        "NOT_ENOUGH_REPLICAS",
        "OUT_OF_ORDER_SEQUENCE_NUMBER",
        "PRODUCER_FENCED",
        "REBALANCE_IN_PROGRESS",
        "TRANSACTION_ABORTABLE",
        "TRANSACTION_COORDINATOR_FENCED",
        "UNKNOWN_MEMBER_ID",
        "UNKNOWN_PRODUCER_ID",
        "UNKNOWN_TOPIC_ID",
        "UNKNOWN_TOPIC_OR_PARTITION",
    }
)
"""Errors which guarantee that this attempt had no effect. If the client may have tried before, an earlier attempt may
have had one.

Absent on purpose: NOT_LEADER_OR_FOLLOWER (KAFKA-13574: it may have been applied), NOT_ENOUGH_REPLICAS_AFTER_APPEND,
REQUEST_TIMED_OUT, NETWORK_EXCEPTION, UNKNOWN_SERVER_ERROR, KAFKA_STORAGE_ERROR, and any error of EndTxn.
"""

NEVER_SENT = frozenset({"QUEUE_FULL", "INVALID_ARGUMENT", "PARTITIONS_LOST", "PARTITIONS_REVOKED", "CLIENT_REFUSED"})
"""The errors that a client raises before it has sent anything. Timeouts are not among them, because the request may
have been in flight."""


def outcome(error: str | None, *, tried_once: bool = False) -> str:
    """Return the completion type (ok, fail or info) of an operation that ended with this error.

    `error` is the protocol's name in capitals; None or NONE means success. `tried_once` means that the response belongs
    to the only attempt, as with a client that never retries by itself.
    """
    if error is None or error == "NONE":
        return OK
    if error in ALWAYS_REFUSED or error in NEVER_SENT:
        return FAIL
    return FAIL if tried_once and error in REFUSED_THIS_TIME else INFO
