"""A new era skips offsets, epochs and producer ids, so that it reuses no number that its parent may have issued.

Only `offline.new_era` adds these jumps, and only `era_number_at` reads them back. All other code uses `Image.era`.
"""

from typing import Final

OFFSET_JUMP: Final = 10**9
EPOCH_JUMP: Final = 100_000
PRODUCER_ID_JUMP: Final = 10**9
SKIPS_JUMPED: Final = 100
"""Producer ids also jump over the random skips of this many controllers of the parent era (see `producer_blocks`)."""


def era_number_at(metadata_offset: int) -> int:
    """Return the number of the era to which a stored offset of the metadata log belongs. This is for data that names no
    era, such as the snapshots of releases up to 0.4.0. A quorum writes far fewer records than one jump skips."""
    return metadata_offset // OFFSET_JUMP
