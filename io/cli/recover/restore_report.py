"""This module has the output code that `odradek restore` shares between restoring from a backup and restoring from a
bucket."""

import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from odradek.core.offline.restore.damage import DamageReport, OffsetRange, merged_ranges
from odradek.io.base.errors import Failed
from odradek.io.base.text import plural, shown
from odradek.io.cli.shared.progress import Progress
from odradek.io.cli.shared.terminal import warn_harmless

WITH_DAMAGE = {"intact": "damaged", "restored": "restored_with_damage"}
"""For each value of the output field `result`, the value that replaces it if damage was found."""


def damage_summary(damage: DamageReport) -> str:
    """Return one sentence with the totals of the damage that a restore has found."""
    count = sum(lost_range.last_offset - lost_range.first_offset + 1 for lost_range in damage.lost_ranges())
    return f"Missing or damaged: {plural(len(damage.bad_objects), 'object')}. Lost: {plural(count, 'offset')}."


def require_consistent(doubts: Sequence[str], *, allows_inconsistent: bool) -> None:
    """Refuse a restore whose result may be inconsistent, unless the user has accepted that."""
    if doubts and not allows_inconsistent:
        raise Failed(f"{shown('; '.join(doubts))}. Nothing was changed: --allow-inconsistent restores it anyway")
    warn_harmless(map(shown, doubts))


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


def damage_lines(damage: DamageReport) -> Iterator[str]:
    """Yield the damage report as lines of text: first the missing or damaged objects, then the records that are
    lost because of them."""
    for _, bad in sorted(damage.bad_objects.items()):
        owner = "" if bad.topic is None else f" (topic {shown(bad.topic)}, partition {bad.partition}"
        owner += "" if bad.first_offset is None else f", offsets {bad.first_offset} to {bad.last_offset}"
        yield f"{bad.name}{owner}{')' if owner else ''} {bad.problem}"
    for span in merged_ranges(damage.lost):
        yield f"lost: {_described(span)}"
    for span in merged_ranges(damage.skipped_earlier):
        advice = (
            "an earlier run skipped them, but they can be read now: delete the topic, and restore it again, "
            "which loses the records that were written since"
        )
        yield f"lost: {_described(span)}; {advice}"
    for span in sorted(damage.in_doubt):
        yield f"aborted: a transaction in {_described(span)}, because its outcome may be among the lost offsets"
    for span in sorted(damage.committed_in_doubt):
        yield f"committed: a transaction in {_described(span)}, although its abort may be among the lost offsets"


def _described(span: OffsetRange) -> str:
    return f"topic {shown(span.topic)}, partition {span.partition}, offsets {span.first_offset} to {span.last_offset}"
