"""This module decides whether the simulated bucket of tiered storage explains why a replica is late in discarding local
records that were uploaded.

A replica reads such records back from the bucket before it discards them, so the checks of deadlines must allow time
for that. The extra time rests only on what the bucket did, and never on what the broker believes. It runs out if the
bucket has no fault and the replica downloads nothing new.
"""

from typing import Final

from odradek.core.features.tiering import names
from odradek.core.features.tiering.pages import folder_in
from odradek.core.log.log import Log
from odradek.core.types import MS, Instant, Offset
from odradek.sim.world.host import Host

READING_MS: Final = 10_000
"""The extra time that a replica gets for discarding uploaded records. It covers work in which it downloads none of
them: the tiering work of other partitions, reading manifests and indexes, and the rest of this partition's own tiering
work."""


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
