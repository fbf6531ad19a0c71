"""This checker verifies that a replica discards local records that were uploaded to tiered storage only after it has
read them back itself.

Invariant (DiscardedOnEvidence): when records that tiered storage must still hold leave a replica's disk, each of their
chunks is intact in the bucket, and the replica's machine has downloaded it. The check against the TLA+ specification
`Tiering` reports when records leave a disk.
"""

from odradek.core.features.tiering.caching.pages import folder_in
from odradek.core.features.tiering.layout import formats, manifest, names
from odradek.core.features.tiering.layout.formats import DamagedObject, ManifestEntry
from odradek.core.log.partition.tier import Tier
from odradek.sim.world import Violation
from odradek.sim.world.bucket import SimulatedBucket

RULE = "DiscardedOnEvidence"


def check_discarded(bucket: SimulatedBucket, machine: str, tier: Tier, first: int, end: int) -> None:
    """Check that the records from offset `first` to before `end`, which `machine` has discarded from its disk, are
    intact in the bucket, and that this machine has downloaded them. `tier` is the newest description of the partition's
    uploaded records that any node has."""
    first, end = max(first, tier.start), min(end, tier.end)
    if first >= end:
        return
    objects, folder = bucket.objects, folder_in(tier)
    what = f"{machine} discarded the offsets {first} to {end - 1}"

    def overlaps(entry: ManifestEntry | formats.ChunkEntry) -> bool:
        return entry.next > first and entry.base < end

    def open_page(page: ManifestEntry) -> manifest.Entries:
        return formats.decode_manifest(objects[page.name(folder)])

    try:
        for segment in manifest.segments(formats.decode_manifest(objects[tier.manifest]), overlaps, open_page):
            for chunk in filter(overlaps, formats.decode_index(objects[segment.name(folder)]).chunks):
                part = segment.name(folder, names.part_kind(chunk.part))
                formats.check_chunk(chunk, objects[part][chunk.at : chunk.at + chunk.size])
                if (machine, part, chunk.at) not in bucket.served:
                    raise Violation(RULE, f"{what}, and has never read {part} from byte {chunk.at}")
    except (KeyError, DamagedObject) as error:
        raise Violation(RULE, f"{what}, and an object is not whole: {error}") from None
    bucket.world.count("discarded ranges checked")
