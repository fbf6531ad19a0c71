"""This module prints the results of the benchmarks.

Invariant: a ratio is the median of the trials' own ratios, never a ratio of results from different minutes.
"""

from statistics import median


class Tally:
    """All figures of a run, in the order of their measures, with one figure for each trial."""

    def __init__(self) -> None:
        self.units: dict[str, str] = {}
        self.figures: dict[str, list[float]] = {}

    def add(self, measure: str, unit: str, value: float) -> None:
        assert self.units.setdefault(measure, unit) == unit
        self.figures.setdefault(measure, []).append(value)

    def show(self) -> str:
        rows = [
            [name, self.units[name], figure(median(trials)), spread(trials)] for name, trials in self.figures.items()
        ]
        return markdown([["measure", "unit", "median", "spread"], *rows])


def ratio(own: list[float], other: list[float]) -> float | None:
    """The median over trials; trial with trial, both of the same minute."""
    pairs = [mine / theirs for mine, theirs in zip(own, other, strict=False) if theirs]
    return median(pairs) if pairs else None


def ratio_with_range(own: list[float], other: list[float]) -> str:
    """The median of the trials' own ratios, and in brackets the lowest and the highest."""
    ratios = [mine / theirs for mine, theirs in zip(own, other, strict=True)]
    return f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def markdown(rows: list[list[str]]) -> str:
    """A table whose first row is its head."""
    head, *body = (f"| {' | '.join(row)} |" for row in rows)
    return "\n".join([head, "|---" * len(rows[0]) + "|", *body])


def figure(value: float) -> str:
    return f"{value:,.0f}" if value >= 1000 else f"{value:.3g}" if value < 100 else f"{value:.0f}"


def share(value: float | None) -> str:
    return "" if value is None else f"{value:.2f}"


def spread(values: list[float]) -> str:
    """Lowest and highest trial."""
    return f"{figure(min(values))}…{figure(max(values))}" if len(values) > 1 else ""
