"""This module says how much of a replica's delay in discarding uploaded records the simulated bucket explains.

A replica reads such records back from the bucket before it discards them. The extra time rests only on what the bucket
did, and never on what the broker believes. It runs out if the bucket has no fault and the replica downloads nothing
new.
"""

from functools import partial
from typing import Final

from odradek.core.features.tiering.caching.pages import folder_in
from odradek.core.features.tiering.layout import names
from odradek.core.log.partition.log import Log
from odradek.core.types import Instant, Offset
from odradek.sim.checkers.obligations.deadlines import Pending
from odradek.sim.checkers.obligations.subject import Subject
from odradek.sim.world.host import Host

READING_MS: Final = 10_000
"""The extra time that a replica gets for discarding uploaded records. It covers work in which it downloads none of
them: the tiering work of other partitions, reading manifests and indexes, and the rest of this partition's own tiering
work."""


def after_reading_back(pending: Pending, subject: Subject, log: Log, end: Offset) -> Pending:
    """Return `pending` with the extra time that a tiered log needs before it discards its records below `end`. If
    the line to the bucket has a bandwidth, the time for the bytes of other partitions follows from the backlog."""
    host = subject.host
    if host.bucket is None or log.tier is None:
        return pending
    reading_ms = READING_MS if host.bucket.lines is None else max(READING_MS, subject.backlog.longest_ms)
    return pending._replace(due_ms=pending.due_ms + reading_ms, excused_until=partial(_last_excuse, host, log, end))


def _last_excuse(host: Host, log: Log, end: Offset) -> Instant:
    """Return the last time at which one of these happened:

    * a fault of the bucket struck a get of this machine;
    * the machine requested an object of this tier that was deleted, as it does while its metadata is old;
    * the process downloaded a chunk of these records for the first time.
    """
    assert host.bucket is not None
    gets = host.bucket.gets_of(host.timed_disk)
    if log.tier is None or not log.tier.manifest:
        return gets.hindered_until
    folder = folder_in(log.tier)
    downloads = [
        served_at
        for (text, _), served_at in gets.first_served_at.items()
        if (name := names.parse_name(text)) and name.folder == folder and name.is_part and name.offset < end
    ]
    return max(gets.hindered_until, gets.missed_at.get(folder, 0), *downloads)
