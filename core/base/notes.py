"""This module has the texts of the notes that programs react to: the driver, the metrics, and the simulator's checkers.

The machine that writes such a note and the program that waits for it use the same constant.  A note that only people
read has its text where it is written.  The events of groups are in `features/groups/history/events.py`.

Invariant: a text never changes, because operators search logs for it, and stored plans of the simulator name it.
"""

from typing import Final

# The driver acts on these.
JOINING_QUORUM: Final = "joining the quorum"
"""The text of the log line after which other nodes of the controller quorum may connect to this node."""
READY: Final = "ready"
"""The text of the log line after which clients may connect to this node."""
NOT_ALONE: Final = "this node is not the whole cluster, although its settings name no other node"
"""After this note, the driver takes the precautions that it omits for a single node."""
AUDIT_LINE: Final = "audit"
"""The text of the lines of the audit log, which are written as JSON at every log level."""
NODE_CLAIMED: Final = "a connection claims to be that of another node"
"""After this note, the driver reads the requests of the connection `conn` even while those of clients wait."""
NODE_CONNECTED: Final = "a connection is that of another node"
"""After this note, the driver no longer lets the connection `conn` compete with clients for memory."""

# Limits on connections
CONNECTION_REFUSED: Final = "connection refused, too many are open"
CONNECTION_WAITS: Final = "connection waits for the rate of new connections"

# Logins
LOGGED_IN: Final = "logged in"
LOGGED_IN_AGAIN: Final = "logged in again"
LOGIN_FAILED: Final = "login failed"
HANDSHAKE_FAILED: Final = "TLS handshake failed"
"""The text of the log line for a failed TLS handshake. The driver (the I/O layer) writes it, because TLS is handled
there."""

# Logs
RECOVERING: Final = "recovering after an unclean stop"
TORN_FRAME: Final = "torn frame at the end of the commit journal dropped"
TORN_TAIL: Final = "torn tail dropped"
JOURNAL_DAMAGED: Final = "the commit journal is damaged: frames are missing"
JOURNAL_SUSPECT: Final = "the commit journal ends in a broken frame: the disk has lost or damaged the last writes"
PRODUCERS_EVICTED: Final = "idle producers forgotten before they expired, there are too many"
FRAME_REFUSED: Final = "journal frame refused, the disk is full"
LOG_QUARANTINED: Final = "log quarantined"
LOG_COMPACTED: Final = "log compacted"
SEGMENTS_DELETED: Final = "segments deleted"

# Replicas
ISR_CHANGE_REQUESTED: Final = "isr change requested"
ISR_CHANGE_REFUSED: Final = "isr change refused"
REPLICA_FETCH_REFUSED: Final = "replica's fetch refused"
REPLICA_CUT: Final = "log of a replica cut"
REPLICA_COPIED_AGAIN: Final = "a damaged replica is copied again"
REPLICA_MISSED_TOMBSTONES: Final = "replica missed expired tombstones, it is copied again"
REPLICA_MISSED_ERASURES: Final = "replica is older than an erasure of records, it is copied again"
REPLICA_REMOVED: Final = "replica removed"

# The quorum and the controller
QUORUM_ROLE: Final = "quorum role"
LOG_LINES_DROPPED: Final = "log lines were dropped, because standard error was not read"
METADATA_LOG_CUT: Final = "metadata log cut"
NODE_GONE: Final = "a node no longer runs"
BROKER_FENCED: Final = "broker fenced, it sent no heartbeat in time"
UNCLEAN_ELECTION: Final = "unclean leader election: acknowledged records may be lost"

# Coordinators
GROUP_REMOVED: Final = "group removed"
TRANSACTION_TIMED_OUT: Final = "transaction timed out"
TRANSACTIONAL_ID_EXPIRED: Final = "transactional id expired"

# Warnings that can repeat without end
ACCESS_DENIED: Final = "access denied"
NODE_LOGIN_FAILED: Final = "cannot log in to another node"
NODE_HANDSHAKE_FAILED: Final = "TLS handshake with another node failed"
RECORDS_REJECTED: Final = "records of a producer rejected"
REQUEST_NOT_SERVED: Final = "request not served, connection closed"
REQUEST_MALFORMED: Final = "malformed request, connection closed"
REFUSED_FOR_BOUND: Final = "request refused for a bound"
REFUSED_BY_CONTROLLER: Final = "request refused for a limit or a rule of the cluster"
CLOSED_FOR_BOUND: Final = "connection closed for a bound"
TLS_ON_PLAIN_LISTENER: Final = "TLS on a listener without TLS, connection closed"
SASL_ON_PLAIN_LISTENER: Final = "login on a listener without SASL refused"
TOPIC_NOT_CREATED: Final = "a topic was not created automatically"
FETCH_OUT_OF_RANGE: Final = "a consumer's offset is out of range"
PROTOCOLS_INCONSISTENT: Final = "a member shares no protocol with its group"
FENCED_PRODUCER_REFUSED: Final = "request of a fenced producer refused"
SETTINGS_KEPT: Final = "AlterConfigs has kept settings that it did not name"
ISR_SHRUNK: Final = "the ISR of a partition has shrunk"
HAND_OVER_FORCED: Final = "a hand-over is forced: records with acks=1 that the next leader lacks will be cut"
ACKNOWLEDGED_CUT: Final = "records with acks=1 are cut, because the new leader lacks them"
EMPTIED_BY_RETENTION: Final = "retention has deleted all records of a partition"
SHARE_LIMIT_REACHED: Final = "a share partition has reached a limit, and delivers no new records"
SETTING_IGNORED: Final = "setting is ignored"
"""The programs that start a broker show the fields `name` and `why` of this note."""
EMULATED_HAZARD: Final = "a group gets the wrong records, as it would on Kafka"
"""The programs that start a broker for a test show the field `message` of this note (`emulation_notes.py`)."""

SUBJECT_FIELDS: Final = {
    LOGIN_FAILED: ("user", "peer", "listener", "why"),
    HANDSHAKE_FAILED: ("peer", "listener", "why"),
    ACCESS_DENIED: ("principal", "peer", "resource", "why"),
    NODE_LOGIN_FAILED: ("peer", "listener", "why"),
    NODE_HANDSHAKE_FAILED: ("peer", "listener", "why"),
    RECORDS_REJECTED: ("client_id", "principal", "peer", "topic", "error"),
    REQUEST_NOT_SERVED: ("client_id", "principal", "peer", "key"),
    REQUEST_MALFORMED: ("client_id", "principal", "peer"),
    REFUSED_FOR_BOUND: ("client_id", "principal", "peer", "api", "error", "setting"),
    REFUSED_BY_CONTROLLER: ("client_id", "principal", "peer", "api"),
    CLOSED_FOR_BOUND: ("client_id", "principal", "peer", "listener", "setting"),
    TLS_ON_PLAIN_LISTENER: ("peer", "listener"),
    SASL_ON_PLAIN_LISTENER: ("client_id", "peer", "listener"),
    TOPIC_NOT_CREATED: ("client_id", "principal", "peer", "topic"),
    FETCH_OUT_OF_RANGE: ("client_id", "principal", "peer", "topic"),
    PROTOCOLS_INCONSISTENT: ("client_id", "peer", "group"),
    FENCED_PRODUCER_REFUSED: ("client_id", "principal", "peer", "transactional_id"),
    SETTINGS_KEPT: ("client_id", "principal", "peer", "resource"),
    ISR_SHRUNK: ("topic", "removed"),
    EMPTIED_BY_RETENTION: ("topic",),
    SHARE_LIMIT_REACHED: ("group", "topic", "partition", "limit"),
    EMULATED_HAZARD: ("group", "topic", "partition", "first"),
}
"""For each of these warnings, the fields that name its subject. A machine emits the note every time, and the log has it
once a minute for each subject (`io/broker/logs/warning_rate.py`)."""

RELOAD_REQUESTED: Final = "a client has requested that certificates be read again"
"""The driver reads the stores of the `listeners`, and then feeds `StoresReloaded`."""
