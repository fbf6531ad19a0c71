"""Decides whether the simulated bucket explains why a replica still has uploaded records that it should discard.

A replica reads such records from its bucket first, so the rules about "too late" must allow for that.  The allowance
rests only on what the bucket did, and never on what the broker believes.  A replica that waits while the bucket is
whole, and that downloads nothing new, runs out of it.
"""

from typing import Final

from odradek.core.features.tiering import names
from odradek.core.features.tiering.pages import folder_in
from odradek.core.log.log import Log
from odradek.core.types import MS, Instant, Offset
from odradek.sim.world.host import Host

READING_MS: Final = 10_000
"""The extra time for work that shows no progress: the turns of other partitions, reading manifests and indexes, and the
rest of a turn."""


def is_explained(host: Host, log: Log, end: Offset, waited: Instant, allowed: Instant) -> bool:
    """Whether the bucket explains that a log has kept its records before `end` for `waited`, when `allowed` would be
    the limit without a bucket.  The limit is longer by `READING_MS`, and begins again when:

    * a fault of the bucket strikes a get of this machine;
    * the machine requests an object of this tier that was deleted, as it does while its metadata is old;
    * the process downloads a chunk of these records for the first time.
    """
    bucket, tier = host.bucket, log.tier
    if bucket is None or tier is None:
        return False
    allowed += READING_MS * MS
    if waited <= allowed:
        return True
    since = bucket.world.now - allowed
    gets = bucket.gets_of(host.timed_disk)
    if gets.hindered_until > since:
        return True
    if not tier.manifest:
        return False
    folder = folder_in(tier)
    if gets.missed_at.get(folder, since) > since:
        return True
    recent = (names.parse_name(text) for (text, _), at in gets.first_served_at.items() if at > since)
    return any(name is not None and name.folder == folder and name.is_part and name.offset < end for name in recent)
