"""This module formats the account of acknowledged records, for one run or for the sums of a fleet.

Invariant: the counts add up to the number of acknowledged records, and the last is that of those unaccounted for.
"""

from collections.abc import Mapping

from odradek.sim.checkers.account.accounting import ABANDONED, ACCOUNT, DESTROYED, UNACCOUNTED


def account_lines(tallies: Mapping[str, int]) -> list[str]:
    """Return a line with the number of acknowledged records, and one with the count and the share of each outcome.
    If records were lost, a further line says how many of them still have a copy."""
    counts = {name.removeprefix(ACCOUNT): count for name, count in tallies.items() if name.startswith(ACCOUNT)}
    total = sum(counts.values())
    if not total:
        return []
    unaccounted = counts.pop(UNACCOUNTED, 0)
    rows = [*sorted(counts.items(), key=lambda row: (-row[1], row[0])), (UNACCOUNTED, unaccounted)]
    width = len(f"{total:,}")
    lines = [
        f"{total:,} records acknowledged",
        *(f"{count:{width},} {fate} ({count / total:.1%})" for fate, count in rows),
    ]
    destroyed = tallies.get(DESTROYED, 0)
    abandoned = tallies.get(ABANDONED, 0)
    if destroyed or abandoned:
        lines.insert(
            -1, f"of the lost records: {destroyed:,} destroyed, {abandoned:,} abandoned although a copy exists"
        )
    return lines
