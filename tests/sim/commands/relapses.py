"""Faults that the commands once had. The launcher calls one of these functions to put it back."""

from unittest.mock import patch

from odradek.io.tools.apply import settings
from odradek.io.tools.apply.last_applied import LastApplied
from odradek.io.tools.backup import cut
from odradek.io.tools.backup.target import Target


def restore_rewinds_groups() -> None:
    """A resumed restore commits the saved offsets, whatever a group has committed since."""
    patch.object(Target, "_present_offsets", return_value={}).start()


def apply_prunes_the_protection() -> None:
    """`--prune` does not know `deletion.protection`, and removes it like any other setting."""
    patch.object(settings, "DELETION_PROTECTION").start()


def apply_takes_unknown_for_changed() -> None:
    """Once any file has been applied, a value that no run has stored counts as changed."""

    def has_changed(self: LastApplied, resource: str, name: str, declared: str | None, is_inherited=False) -> bool:
        return self._values.get(resource, {}).get(name) != declared if self._values else is_inherited

    patch.object(LastApplied, "has_changed", has_changed).start()


def backup_takes_any_cut() -> None:
    """A backup ends where the logs end, although a commit is under way."""
    attempt = cut.CutFinder.attempt

    def unchecked(*arguments, **options) -> cut.Cut:
        return attempt(*arguments, **options)._replace(obstacle="")

    patch.object(cut.CutFinder, "attempt", unchecked).start()
