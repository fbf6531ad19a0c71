"""The output that `odradek restore` has both for a backup and for a bucket."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager

from odradek.io.base.text import plural
from odradek.io.cli.progress import Progress
from odradek.io.tools.backup.damage import DamageReport

WITH_DAMAGE = {"intact": "damaged", "restored": "restored_with_damage"}
"""What the field `result` says in place of these values if damage was found."""


def damage_summary(damage: DamageReport) -> str:
    """A sentence with the totals of a report."""
    count = sum(found.last_offset - found.first_offset + 1 for found in damage.lost_ranges())
    return f"Missing or damaged: {plural(len(damage.bad_objects), 'object')}. Lost: {plural(count, 'offset')}."


@contextmanager
def resumable(progress: Progress) -> Iterator[None]:
    """Surrounds the steps that change the cluster."""
    try:
        yield
    except BaseException:
        progress.end()
        print("The restore is incomplete: --resume continues it.", file=sys.stderr)
        raise
    progress.end()
