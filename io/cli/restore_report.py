"""This module has the output code that `odradek restore` shares between restoring from a backup and restoring from a
bucket."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager

from odradek.io.base.text import plural
from odradek.io.cli.progress import Progress
from odradek.io.tools.backup.damage import DamageReport

WITH_DAMAGE = {"intact": "damaged", "restored": "restored_with_damage"}
"""For each value of the output field `result`, the value that replaces it if damage was found."""


def damage_summary(damage: DamageReport) -> str:
    """Return one sentence with the totals of the damage that a restore has found."""
    count = sum(lost_range.last_offset - lost_range.first_offset + 1 for lost_range in damage.lost_ranges())
    return f"Missing or damaged: {plural(len(damage.bad_objects), 'object')}. Lost: {plural(count, 'offset')}."


@contextmanager
def resumable(progress: Progress) -> Iterator[None]:
    """Wrap the steps of a restore that change the cluster: end the progress line afterwards and, if they fail, print
    that `--resume` continues."""
    try:
        yield
    except BaseException:
        progress.end()
        print("The restore is incomplete: --resume continues it.", file=sys.stderr)
        raise
    progress.end()
