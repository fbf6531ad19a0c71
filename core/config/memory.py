"""This module defines the target for a node's memory, and divides it among caches and work in progress.

`BASE_BYTES` are set aside for the node's code. Each share is a fixed part of the rest. The shares add up to more than
the rest, because they are upper bounds that are seldom reached together. So a target is no guarantee:
`watchdog/memory.py` reports a node that outgrows it.

Invariant: a target lowers caches and the bounds at which work waits, and no others. It changes no explicit setting, and
no bound beyond which a request is refused, or a connection is closed that is not slow.
"""

from functools import partial
from typing import Final

import attrs

from odradek.core.config.setting import LONG_MAX, ConfigType, Setting
from odradek.core.limits import KIB, MIB, Limits

MEMORY_TARGET: Final = Setting(
    "memory.target.bytes",
    ConfigType.LONG,
    "-1",
    "Bytes of memory that a node and its worker processes try to stay within, by smaller caches and less work at a "
    "time; -1 or 0: no target. Default: the limit of the node's container, if it has one. A setting of Odradek.",
    -1,
    LONG_MAX,
)

KEY_MAP_SIZE: Final = "log.cleaner.dedupe.buffer.size"
REPLICA_RESPONSE_SIZE: Final = "replica.fetch.response.max.bytes"

BASE_BYTES: Final = 48 * MIB
"""The memory of a node that has loaded all its code, and has little state."""
WORKER_BYTES: Final = 32 * MIB
"""The memory of the process that compacts logs, apart from its key map."""
SHARE_BYTES_MIN: Final = 2 * MIB

COMPUTATION_BYTES: Final = 64 * MIB
"""The largest decompressed batch, with the default of `limits.decompressed.batch.bytes`."""
UPLOAD_PARTS: Final = 5
"""An upload takes the memory of this many parts: two that it buffers, and the copies that are sent and read back."""
DECISION_BYTES: Final = 256
"""The memory of one decision that the authorizer remembers."""
POSITION_BYTES: Final = 768
"""The memory of one partition of a consumer that the node remembers, or whose fetch waits."""
BUSY_CONNECTIONS: Final = 512
"""The buffers that each connection has for itself are sized for this many connections that use them."""
CHUNK_BYTES_MIN: Final = 32 * KIB
"""The least size of such a buffer. Half of it holds one record of TLS."""


def _share(target_bytes: int, divisor: int) -> int:
    return max(SHARE_BYTES_MIN, (target_bytes - BASE_BYTES) // divisor)


def fitting_defaults(target_bytes: int) -> dict[str, int]:
    """Return the highest defaults that fit into a target, by the names of their settings."""
    if target_bytes <= 0:
        return {}
    return {
        KEY_MAP_SIZE: _share(target_bytes - WORKER_BYTES, 3),
        # The responses of eight leaders fit into `partial_bytes_total` together.
        REPLICA_RESPONSE_SIZE: _share(target_bytes, 32),
    }


def shrunk(limits: Limits, target_bytes: int) -> Limits:
    """Return the limits with the caches and the work in progress that fit into a target."""
    if target_bytes <= 0:
        return limits
    share = partial(_share, target_bytes)
    chunk_bytes = max(CHUNK_BYTES_MIN, share(4) // BUSY_CONNECTIONS)
    fitting = {
        "partial_bytes_total": share(4),
        "login_bytes_total": share(32),
        "queued_request_bytes": share(8),
        "fetch_session_partitions": share(2) // POSITION_BYTES,
        "send_piece_bytes": chunk_bytes,
        "send_pause_bytes": chunk_bytes,
        "tls_piece_bytes": chunk_bytes // 2,
        "computations_max": max(1, share(2) // COMPUTATION_BYTES),
        "index_bytes_total": share(8),
        "access_decisions": share(16) // DECISION_BYTES,
        "group_histories_bytes": share(16),
        "tier_uploads": max(1, share(2) // (UPLOAD_PARTS * limits.tier_part_bytes)),
        "tier_download_bytes": share(12),
        "tier_memory_bytes": share(16),
    }
    return attrs.evolve(limits, **{field: min(getattr(limits, field), most) for field, most in fitting.items()})
