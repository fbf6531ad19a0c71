"""The gate decides whether a node may remove committed records from its disk.

A removal needs a *decision* to give the records up, or *evidence* that another intact copy exists. Without either, the
node keeps the records, and `odradek cluster health` says why. `specs/Gate.tla` specifies the rule.

| removal | what lets it pass |
|---|---|
| retention, DeleteRecords, compaction, a deleted topic, a mirror's reset | a decision: a setting or a request |
| the erasure of single records | a decision: a request, which names them by offset and leader epoch |
| a follower adopts its leader's log start offset | the same decision, which the leader has carried out |
| a follower truncates committed records | a decision: an unclean election, or a new era (`Follower._must_keep`) |
| the trash erases an entry | a decision: its bounds, or an operator's request |
| a broker deletes an object from the bucket | a decision in the metadata, if that knows every upload in the bucket |
| local retention of a tiered log | evidence: `removable_until` |
| a replica empties its log, to copy it again or to begin at the tiered end | evidence: `may_empty` |
| a broker discards a replica that has moved away | evidence: `may_empty` |

There are two kinds of evidence. Uploaded records have another copy if this broker has read them back from its bucket.
Other records have one at the partition's leader, unless a repair has left a gap there: a gap is no copy.
`features/gate/` compares the gaps of the replicas, and sets `Log.last_copy_from`, which is the first offset of which
this log may have the only copy.

`tests/core/log/test_gate.py` lists each call in the core that removes records, with its row of the table.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.core.log.partition.tier import local_range
from odradek.core.types import Now, Offset

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log


def removable_until(log: Log, wanted: Offset, now: Now, empties: bool = False) -> Offset:
    """Return the offset, at most `wanted`, before which a tiered log may remove its local records and rely on the
    bucket. `wanted` is at most the tiered end. This call starts to read the remaining records back.
    `empties` says that the whole log is to be removed, and not only what local retention wants."""
    assert log.remote is not None
    return log.remote.confirmed_until(log, min(wanted, log.last_copy_from), empties, now)


def may_empty(log: Log, leader_start: Offset, now: Now) -> bool:
    """Return whether a replica may remove its whole log.

    The caller must know from the metadata that another broker leads the partition or has taken it over. That broker
    has the offsets from `leader_start` on, or from the tiered end if that is later, apart from its gaps. Each local
    record before that offset must be before the log start offset, or have been read back from this broker's bucket. If
    such records were not read yet, this call starts that reading.
    """
    first, end = local_range(log)
    tier = log.tier
    log_start = leader_start if tier is None else tier.start
    if log.last_copy_from < end and log_start < end:
        return False
    if tier is None:
        return True
    end = min(end, max(leader_start, tier.end))
    if max(first, tier.start) >= end:
        return True
    return end <= tier.end and removable_until(log, end, now, empties=True) == end
