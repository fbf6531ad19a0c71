"""This module plans the aimed runs, which cross each moment of a service with each way in which it can fail.

A *cell* is one such pair, such as "a send to invoices is refused". It is planned as a `Fault` whose `trigger` names the
moment. The start of a service is the largest cost of a run, so a *sweep* strikes several cells one after the other
(`sweep.py`). Each cell also has a run of its own, which is performed only if a sweep fails or misses that cell.

Invariant: the seed of a cell's own run does not depend on `--faults`.
"""

from collections import Counter
from collections.abc import Iterator
from math import ceil
from typing import Final, NamedTuple

from odradek.sim.testing.command.profile import (
    AIMED,
    COMMIT_TIMER_MS_MIN,
    EVERY_INSTANCE,
    MOMENTS_OF_A_KIND_MAX,
    WRITES,
    Profile,
    Site,
    aimed_kills,
    kind_of,
)
from odradek.sim.testing.judging.model import ServiceTest
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.observed import CALL_ERROR, CALL_NO_REPLY, CALL_REFUSED, CALL_SLOW
from odradek.sim.testing.scenarios.http_stand_in import address_of
from odradek.sim.testing.services.faults import KINDS, SETS, Fault, kinds_named

BAD_INPUT: Final = "bad-input"
AIMED_KINDS: Final = {
    "kill": "a kill at",
    "stop": "SIGTERM at",
    CALL_ERROR: "the status 503 for",
    CALL_REFUSED: "a refusal of",
    CALL_NO_REPLY: "no reply to",
    CALL_SLOW: "a slow reply to",
    BAD_INPUT: "an input that cannot be parsed",
}
"""The kinds of aimed faults, each with the words that describe it before the name of a moment."""
ENDINGS: Final = ("kill", "stop")
AIMED_SETS: Final = {
    "all": tuple(AIMED_KINDS),
    "calls": (CALL_ERROR, CALL_REFUSED, CALL_NO_REPLY, CALL_SLOW),
    CALL_REFUSED: (CALL_ERROR, CALL_REFUSED),
    CALL_NO_REPLY: (CALL_NO_REPLY,),
    CALL_SLOW: (CALL_SLOW,),
    BAD_INPUT: (BAD_INPUT,),
}
"""The aimed faults that each name in `--faults` selects, besides `kill` and `stop`, which are drawn faults too."""
CELL_SEEDS: Final = 1_000_100
"""The kills of `profile.aimed_kills` keep the seeds below this number, and the other cells have those from it on."""
SWEEP_SEEDS: Final = 2_000_000
INPUTS_OF_A_CELL_MIN: Final = 3
CELLS_OF_A_SWEEP_MAX: Final = 12
DOWN_MS: Final = 1000
SLOW_MS: Final = 20_000
"""This is more than the timeouts that programs usually choose, and less than the 30 s of Kafka's clients."""
REFUSAL_MS: Final = {observed.SEND: 130_000} | dict.fromkeys(
    (observed.DATABASE_COMMIT, observed.HTTP_CALL, observed.MAIL, observed.SERVICE_CALL), 310_000
)
"""The longest refusal of each kind of call. Java's producer retries for 120 s. Spring Kafka makes ten attempts, in each
of which a pool waits 30 s for a connection."""
LIBRDKAFKA_SEND_MS: Final = 310_000
"""The producer of librdkafka retries for 300 s."""
OTHER_REFUSAL_MS: Final = 70_000
"""Clients give up a commit, the end of a transaction or a fetch within 60 s, or never."""
REAL_REFUSAL_MS: Final = 30_000
"""In real time, minutes for each cell would be too long."""


class Aims(NamedTuple):
    """These are the aimed runs of one campaign."""

    singles: dict[int, Fault]
    """The run of its own that each chosen cell has, by its seed."""
    sweeps: dict[int, dict[int, Fault]]
    """The cells of each sweep by the seed of the sweep, and then by the seed of the cell's own run."""

    def faults_of(self, seed: int) -> tuple[Fault, ...]:
        """Return the faults of an aimed run; none for another seed."""
        return (self.singles[seed],) if seed in self.singles else tuple(self.sweeps.get(seed, {}).values())

    def names(self) -> dict[int, str]:
        """Return the description of each run, by its seed."""
        names = {seed: describe(fault) for seed, fault in self.singles.items()}
        return names | {seed: f"{len(cells)} aimed faults in turn" for seed, cells in self.sweeps.items()}

    def first_seeds(self) -> list[int]:
        """Return the runs that together aim at each cell once."""
        swept = {seed for cells in self.sweeps.values() for seed in cells}
        firsts = {seed: min(cells) for seed, cells in self.sweeps.items()}
        firsts |= {seed: seed for seed in self.singles if seed not in swept}
        return sorted(firsts, key=firsts.__getitem__)


def kinds_chosen(faults: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the kinds of drawn faults and of aimed faults that `--faults` selects. Raises ValueError."""
    names = faults.replace(",", " ").split()
    known = dict.fromkeys((*SETS, *AIMED_SETS, *KINDS))
    for name in names:
        if name not in known:
            raise ValueError(f"no fault is called {name!r}: use {', '.join(known)}")
    drawn = kinds_named([name for name in names if name in SETS or name in KINDS])
    aimed = {*drawn, *(kind for name in names for kind in AIMED_SETS.get(name, ()))}
    return drawn, tuple(kind for kind in AIMED_KINDS if kind in aimed)


def describe(fault: Fault) -> str:
    """Return the name of a cell, such as `a kill at commit sent`."""
    return f"{AIMED_KINDS[fault.kind]} {fault.trigger}".rstrip()


def kinds_at(site: Site) -> tuple[str, ...]:
    """Return the kinds of aimed faults that apply to a moment."""
    if site.kind == observed.DELIVERY:  # A fetch changes nothing, so a lost or a late reply is no more than a refusal.
        return (*ENDINGS, CALL_REFUSED) if site.is_kafka else ENDINGS
    if site.kind == observed.RESPONSE:  # The caller of the service can only hang up.
        return (*ENDINGS, CALL_NO_REPLY)
    if not site.is_connected or site.kind == observed.SERVICE_REPLY:  # The other faults strike at its caller.
        return ENDINGS
    is_http = site.kind in (observed.HTTP_CALL, observed.SERVICE_CALL) and observed.is_route(site.target)
    errors = (CALL_ERROR,) if is_http else ()
    return (*ENDINGS, *errors, CALL_REFUSED, CALL_NO_REPLY, CALL_SLOW)


def moments_of(profile: Profile, test: ServiceTest) -> list[str]:
    """Return the moments that have a row in the verdict, the most revealing first. A request to the schema registry has
    no effect that could be lost, and the response to a commit belongs to the commit that was sent."""
    registry = address_of(test.registry_url) if test.registry_url else None
    committers = {site.service for site in profile.sites.values() if site.kind == observed.COMMIT_SENT}
    return [
        moment
        for kind in AIMED
        for moment, site in profile.sites.items()
        if site.kind == kind
        and site.server != registry
        and not (kind == observed.COMMIT and site.service in committers)
    ]


def aims_of(profile: Profile, test: ServiceTest, kinds: tuple[str, ...], overwrites: bool, is_real: bool) -> Aims:
    """Plan the aimed runs for these `kinds` of faults. If the service `overwrites` its state, a later input can hide a
    loss. Each refusal of a write then has one more run, in which it strikes at the last input."""
    kills = aimed_kills(profile, test.seconds, overwrites)
    killed_at = {kill.trigger for kill in kills.values()}
    cells = [cell for cell in _cells(profile, test, is_real) if cell.kind != "kill" or cell.trigger not in killed_at]
    end_ms = int(test.seconds * 1000)
    if overwrites:
        refusals = [
            cell
            for cell in cells
            if cell.kind == CALL_REFUSED and kind_of(cell.trigger) in (*WRITES, observed.SERVICE_CALL)
        ]
        cells += [cell._replace(at_ms=end_ms) for cell in refusals]
    cells.append(Fault(int(test.seconds * 400), BAD_INPUT, EVERY_INSTANCE, 0, 0))
    singles = {seed: cell for seed, cell in (kills | dict(enumerate(cells, CELL_SEEDS))).items() if cell.kind in kinds}

    def needs_own_run(cell: Fault) -> bool:
        if cell.kind == BAD_INPUT:  # After a stall nothing can be compared that depends on the inputs behind it.
            return overwrites or len({record.topic for record in test.inputs}) > 1
        has_timer = profile.commit_interval_ms >= COMMIT_TIMER_MS_MIN  # That kill needs a rush of many inputs.
        return cell.at_ms == end_ms or (has_timer and (cell.kind, kind_of(cell.trigger)) == ("kill", AIMED[0]))

    swept = {seed: cell for seed, cell in singles.items() if not needs_own_run(cell)}
    return Aims(singles, dict(enumerate(_sweeps(swept, test), SWEEP_SEEDS)))


def _cells(profile: Profile, test: ServiceTest, is_real: bool) -> Iterator[Fault]:
    """Yield the cells of the first moments of each kind in each service, each as it is planned in a run of its own."""
    counts: Counter[tuple[str, str]] = Counter()
    for moment in moments_of(profile, test):
        site = profile.sites[moment]
        counts[site.service, site.kind] += 1
        if counts[site.service, site.kind] <= MOMENTS_OF_A_KIND_MAX:
            at_ms = max(0, min(int(test.seconds * 400), profile.moments[moment] - 1000))
            refusal_ms = REAL_REFUSAL_MS if is_real else _refusal_ms(site, profile)
            durations_ms = {CALL_ERROR: refusal_ms, CALL_REFUSED: refusal_ms, CALL_SLOW: SLOW_MS}
            for kind in kinds_at(site):
                yield Fault(at_ms, kind, EVERY_INSTANCE, 0, durations_ms.get(kind, DOWN_MS), moment)


def _refusal_ms(site: Site, profile: Profile) -> int:
    if site.kind == observed.SEND and profile.uses_librdkafka:
        return LIBRDKAFKA_SEND_MS
    return REFUSAL_MS.get(site.kind, OTHER_REFUSAL_MS)


def _sweeps(cells: dict[int, Fault], test: ServiceTest) -> Iterator[dict[int, Fault]]:
    """Divide cells among sweeps, and spread those of a sweep over its inputs. The cells that end a process go together,
    because a loss after them is certain without a long wait."""
    cells_max = max(1, min(CELLS_OF_A_SWEEP_MAX, len(test.inputs) // INPUTS_OF_A_CELL_MIN))
    for ends_process in (True, False):
        seeds = [seed for seed, cell in cells.items() if (cell.kind in ENDINGS) == ends_process]
        size = ceil(len(seeds) / ceil(len(seeds) / cells_max)) if seeds else 1
        for start in range(0, len(seeds), size):
            if len(own := seeds[start : start + size]) > 1:
                step_ms = test.seconds * 1000 / len(own)
                yield {seed: cells[seed]._replace(at_ms=ceil(turn * step_ms)) for turn, seed in enumerate(own)}
