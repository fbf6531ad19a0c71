"""This module plans the aimed runs, which cross each moment of a service with each way in which it can fail.

A *cell* is one such pair, such as "a send to invoices is refused". It is planned as a `Fault` whose `trigger` names the
moment. The start of a service is the largest cost of a run, so a *sweep* strikes several cells one after the other
(`sweep.py`). Each cell also has a run of its own, which is performed only if a sweep fails or misses that cell.

The cells come in four *series*, each with its own seeds. The first has the writes and the calls to Kafka. The second
has the reads, and the moments beyond the first four of a kind; they join the sweeps of the first as far as their inputs
allow. The third has the calls that fail only once. The fourth has the error paths (`error_paths.py`).

Invariant: in the first three series, the seed of a cell's own run does not depend on `--faults`. In the first, it is
the same in every release. Only the name of a cell stays the same when the service changes.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from math import ceil
from typing import Final, NamedTuple

from odradek.sim.testing.command.profile.likelihood import likeliest_first
from odradek.sim.testing.command.profile.profile import (
    AIMED,
    COMMIT_TIMER_MS_MIN,
    EVERY_INSTANCE,
    MOMENTS_OF_A_KIND_MAX,
    NUMBERED_MOMENTS_MAX,
    WRITES,
    Profile,
    Site,
    aimed_kills,
    kind_of,
)
from odradek.sim.testing.judging.model import ServiceTest
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.observed import (
    CALL_ERROR,
    CALL_ERROR_ONCE,
    CALL_NO_REPLY,
    CALL_REFUSED,
    CALL_REFUSED_ONCE,
    CALL_SLOW,
    ERRORS,
    REFUSALS,
    SINGLE_FAILURES,
)
from odradek.sim.testing.scenarios.http_stand_in import address_of
from odradek.sim.testing.services.faults import KINDS, OUTAGE, SETS, Fault, kinds_named

BAD_INPUT: Final = "bad-input"
BAD_INPUT_AND_KILL: Final = "bad-input-and-kill"
OUTAGE_AND_KILL: Final = "node-outage-and-kill"
WITH_KILL: Final = {BAD_INPUT: BAD_INPUT_AND_KILL, OUTAGE: OUTAGE_AND_KILL}
"""These two faults run once more together with a kill. They also run without one, since a restart hides other bugs."""
AIMED_KINDS: Final = {
    "kill": "a kill at",
    "stop": "SIGTERM at",
    CALL_ERROR: "the status 503 for",
    CALL_REFUSED: "a refusal of",
    CALL_NO_REPLY: "no reply to",
    CALL_SLOW: "a slow reply to",
    CALL_ERROR_ONCE: "a single status 503 for",
    CALL_REFUSED_ONCE: "a single refusal of",
    BAD_INPUT: "an input that cannot be parsed",
    OUTAGE: "an outage of the cluster",
    BAD_INPUT_AND_KILL: "an input that cannot be parsed, with a kill",
    OUTAGE_AND_KILL: "an outage of the cluster, with a kill",
}
"""The kinds of aimed faults, each with the words that describe it before the name of a moment."""
ENDINGS: Final = ("kill", "stop")
AIMED_SETS: Final = {
    "all": tuple(AIMED_KINDS),
    "calls": (*ERRORS, *REFUSALS, CALL_NO_REPLY, CALL_SLOW),
    CALL_REFUSED: (*ERRORS, *REFUSALS),
    CALL_REFUSED_ONCE: SINGLE_FAILURES,
    CALL_NO_REPLY: (CALL_NO_REPLY,),
    CALL_SLOW: (CALL_SLOW,),
    BAD_INPUT: (BAD_INPUT,),
}
"""The aimed faults that each name in `--faults` selects, besides those that are drawn faults too."""
CELL_SEEDS: Final = 1_000_100
"""The kills of `profile.aimed_kills` keep the seeds below this number, and the other cells have those from it on."""
SECOND_SERIES_SEEDS: Final = 1_100_000
SINGLE_FAILURE_SEEDS: Final = 1_150_000
ERROR_PATH_SEEDS: Final = 1_200_000
SWEEP_SEEDS: Final = 2_000_000
SWEEP_SEED_OFFSET: Final = 1_000_000
"""The sweeps of a later series have the seeds from this much above its first seed on."""
AT_LAST_INPUT: Final = " at the last input"
INPUTS_OF_A_CELL_MIN: Final = 3
CELLS_OF_A_SWEEP_MAX: Final = 12
DOWN_MS: Final = 1000
OUTAGE_MS: Final = 60_000
SLOW_MS: Final = 20_000
"""This is more than the timeouts that programs usually choose, and less than the 30 s of Kafka's clients."""
REFUSAL_MS: Final = {observed.SEND: 130_000} | dict.fromkeys(
    (observed.DATABASE_COMMIT, observed.STATEMENT, observed.HTTP_CALL, observed.MAIL, observed.SERVICE_CALL), 310_000
)
"""A refusal of these calls lasts this long if there are attempts, and longer if work waits for them (`call_faults.py`).
Java's producer retries for 120 s."""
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
    end_ms: int = 0
    """The time of the cells that strike at the last input."""

    def faults_of(self, seed: int) -> tuple[Fault, ...]:
        """Return the faults of an aimed run; none for another seed."""
        return (self.singles[seed],) if seed in self.singles else tuple(self.sweeps.get(seed, {}).values())

    def names(self) -> dict[int, str]:
        """Return the description of each run, by its seed."""
        names = {seed: self.name_of(fault) for seed, fault in self.singles.items()}
        return names | {seed: f"{len(cells)} aimed faults in turn" for seed, cells in self.sweeps.items()}

    def name_of(self, cell: Fault) -> str:
        """Return the name by which `--aim` selects a cell."""
        return describe(cell) + AT_LAST_INPUT * (cell.at_ms == self.end_ms)

    def cell_names(self) -> dict[int, list[str]]:
        """Return the names of the cells of each run, by its seed."""
        return {seed: list(map(self.name_of, self.faults_of(seed))) for seed in (*self.singles, *self.sweeps)}

    def add_series(self, cells: dict[int, Fault], first_seed: int, test: ServiceTest) -> None:
        """Add the cells of a later series, with their sweeps."""
        self.singles.update(cells)
        swept = {seed: cell for seed, cell in cells.items() if cell.at_ms != self.end_ms}
        self.sweeps.update(enumerate(_sweeps(swept, test), first_seed + SWEEP_SEED_OFFSET))

    def assign(self, seed: int, cells: dict[int, Fault]) -> None:
        """Let a seed stand for these cells, whatever it has meant so far."""
        self.singles.pop(seed, None)
        self.sweeps.pop(seed, None)
        if len(cells) == 1:
            (self.singles[seed],) = cells.values()
        else:
            self.sweeps[seed] = _spread(cells, self.end_ms)

    def first_seeds(self) -> list[int]:
        """Return the runs that together aim at each cell once, in the order of their likeliest cells."""
        sweep_of = {seed: sweep for sweep, cells in self.sweeps.items() for seed in cells}
        return list(dict.fromkeys(sweep_of.get(seed, seed) for seed in likeliest_first(self.singles)))

    def cells_of(self, seed: int) -> list[int]:
        """Return the cells of an aimed run, each as the seed of its own run; none for another seed."""
        return [seed] if seed in self.singles else list(self.sweeps.get(seed, ()))


def kinds_chosen(faults: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the kinds of drawn faults and of aimed faults that `--faults` selects. Raises ValueError."""
    names = faults.replace(",", " ").split()
    known = dict.fromkeys((*SETS, *AIMED_SETS, *KINDS))
    for name in names:
        if name not in known:
            raise ValueError(f"no fault is called {name!r}: use {', '.join(known)}")
    drawn = kinds_named([name for name in names if name in SETS or name in KINDS])
    aimed = {*drawn, *(kind for name in names for kind in AIMED_SETS.get(name, ()))}
    if "kill" in aimed:
        aimed.update(with_kill for kind, with_kill in WITH_KILL.items() if kind in aimed)
    return drawn, tuple(kind for kind in AIMED_KINDS if kind in aimed)


def check_names(names: Sequence[str]) -> None:
    """Raise ValueError unless these values of `--aim` could be the names of cells."""
    for name in names:
        if not name.startswith(tuple(AIMED_KINDS.values())):
            beginnings = ", ".join(map(repr, AIMED_KINDS.values()))
            raise ValueError(f"--aim takes a fault from a report, not {name!r}. Those begin with {beginnings}")


def describe(fault: Fault) -> str:
    """Return the name of a cell, such as `a kill at commit sent`."""
    return f"{AIMED_KINDS[fault.kind]} {fault.trigger}".rstrip()


def kinds_at(site: Site) -> tuple[str, ...]:
    """Return the kinds of aimed faults that apply to a moment."""
    if site.only_ends:
        return ENDINGS
    if site.kind == observed.STATEMENT:  # Each ending costs a start, and the moments around a query have them.
        return CALL_REFUSED, CALL_NO_REPLY, CALL_SLOW, CALL_REFUSED_ONCE
    if site.kind == observed.DELIVERY:  # A fetch changes nothing, so a lost or a late reply is no more than a refusal.
        return (*ENDINGS, *REFUSALS) if site.is_kafka else ENDINGS
    if site.kind == observed.RESPONSE:  # The caller of the service can only hang up.
        return (*ENDINGS, CALL_NO_REPLY)
    if not site.is_connected or site.kind == observed.SERVICE_REPLY:  # The other faults strike at its caller.
        return ENDINGS
    if site.kind in (observed.HTTP_CALL, observed.SERVICE_CALL) and observed.is_route(site.target):
        return (*ENDINGS, CALL_ERROR, CALL_REFUSED, CALL_NO_REPLY, CALL_SLOW, *SINGLE_FAILURES)
    return (*ENDINGS, CALL_REFUSED, CALL_NO_REPLY, CALL_SLOW, CALL_REFUSED_ONCE)


def moments_of(sites: dict[str, Site], test: ServiceTest) -> list[str]:
    """Return the moments that have a row in the verdict, the most revealing first. A request to the schema registry has
    no effect that could be lost, and the response to a commit belongs to the commit that was sent."""
    registry = address_of(test.registry_url) if test.registry_url else None
    committers = {site.service for site in sites.values() if site.kind == observed.COMMIT_SENT}
    return [
        moment
        for kind in AIMED
        for moment, site in sites.items()
        if site.kind == kind
        and site.server != registry
        and not (kind == observed.COMMIT and site.service in committers)
    ]


def aims_of(profile: Profile, test: ServiceTest, kinds: tuple[str, ...], overwrites: bool, is_real: bool) -> Aims:
    """Plan the first three series for these `kinds` of faults. If the service `overwrites` its state, a later input
    can hide a loss. Each refusal of a write then has one more run, in which it strikes at the last input."""
    end_ms = int(test.seconds * 1000)
    moments = moments_of(profile.sites, test)
    kills = aimed_kills(profile, test.seconds, overwrites)
    killed_at = {kill.trigger for kill in kills.values()}

    def cells_of(candidates: list[str], moments_max: int, fails_once: bool = False) -> list[Fault]:
        cells = [
            cell
            for moment in _first_of_each_kind(candidates, profile, moments_max)
            for cell in cells_at(moment, profile, _usual_ms(moment, profile, test), is_real)
            if cell.kind != "kill" or moment not in killed_at
            if (cell.kind in SINGLE_FAILURES) == fails_once
        ]
        writes = [cell for cell in cells if overwrites and kind_of(cell.trigger) in (*WRITES, observed.SERVICE_CALL)]
        return cells + [cell._replace(at_ms=end_ms) for cell in writes if cell.kind in REFUSALS]

    without_reads = [moment for moment in moments if not profile.sites[moment].only_reads]
    first = [_at_first_read(cell, profile) for cell in cells_of(without_reads, NUMBERED_MOMENTS_MAX)]
    if any(record.topic not in test.tables for record in test.inputs):  # A table refuses what cannot be parsed.
        first.append(Fault(int(test.seconds * 400), BAD_INPUT, EVERY_INSTANCE, 0, 0))
    if any(site.is_kafka for site in profile.sites.values()):
        first.append(Fault(int(test.seconds * 400), OUTAGE, EVERY_INSTANCE, 0, OUTAGE_MS))
    first += [cell._replace(kind=WITH_KILL[cell.kind]) for cell in first if cell.kind in WITH_KILL]
    singles = {seed: cell for seed, cell in (kills | dict(enumerate(first, CELL_SEEDS))).items() if cell.kind in kinds}

    def needs_own_run(cell: Fault) -> bool:
        if cell.kind == BAD_INPUT:  # After a stall nothing can be compared that depends on the inputs behind it.
            return overwrites or len({record.topic for record in test.inputs}) > 1
        return cell.kind in (OUTAGE, *WITH_KILL.values()) or cell.at_ms == end_ms or needs_rush(cell, profile)

    swept = {seed: cell for seed, cell in singles.items() if not needs_own_run(cell)}
    # The cells that end a process go together, because a loss after them is certain without a long wait.
    endings = {seed: cell for seed, cell in swept.items() if cell.kind in ENDINGS}
    others = {seed: cell for seed, cell in swept.items() if seed not in endings}
    aims = Aims(singles, dict(enumerate([*_sweeps(endings, test), *_sweeps(others, test)], SWEEP_SEEDS)), end_ms)
    taken = set(map(aims.name_of, first))
    second = [cell for cell in cells_of(moments, MOMENTS_OF_A_KIND_MAX) if aims.name_of(cell) not in taken]
    chosen = {seed: cell for seed, cell in enumerate(second, SECOND_SERIES_SEEDS) if cell.kind in kinds}
    singles.update(chosen)
    rest = {seed: cell for seed, cell in chosen.items() if cell.at_ms != end_ms}
    for seed, cells in aims.sweeps.items():
        aims.sweeps[seed] = _filled_up(cells, rest, test)
    aims.add_series(rest, SECOND_SERIES_SEEDS, test)
    third = enumerate(cells_of(moments, MOMENTS_OF_A_KIND_MAX, fails_once=True), SINGLE_FAILURE_SEEDS)
    aims.add_series({seed: cell for seed, cell in third if cell.kind in kinds}, SINGLE_FAILURE_SEEDS, test)
    return aims


def _filled_up(sweep: dict[int, Fault], candidates: dict[int, Fault], test: ServiceTest) -> dict[int, Fault]:
    """Move into a sweep those `candidates` that can share its starts. The bad input stays last, since it may stall."""
    ends_processes = any(cell.kind in ENDINGS for cell in sweep.values())
    fitting = [seed for seed, cell in candidates.items() if (cell.kind in ENDINGS) == ends_processes]
    free = max(0, len(test.inputs) // INPUTS_OF_A_CELL_MIN - len(sweep))
    cells = sweep | {seed: candidates.pop(seed) for seed in fitting[:free]}
    return _spread(dict(sorted(cells.items(), key=lambda item: item[1].kind == BAD_INPUT)), test.seconds * 1000)


def needs_rush(cell: Fault, profile: Profile) -> bool:
    """Return whether a cell is the kill at a commit that comes on a timer, which needs many inputs at once."""
    has_timer = profile.commit_interval_ms >= COMMIT_TIMER_MS_MIN
    return has_timer and (cell.kind, kind_of(cell.trigger)) == ("kill", observed.COMMIT_SENT)


def inputs_needed(cell: Fault) -> int:
    """Return how many inputs must arrive together for a cell. A slow reply does harm when other work waits behind it,
    which the service may then cancel or commit."""
    return 2 if cell.kind == CALL_SLOW else 1


def cells_at(trigger: str, profile: Profile, at_ms: int, is_real: bool) -> list[Fault]:
    """Return the cells of one moment, each as it is planned in a run of its own."""
    site = profile.site_of(trigger)
    refusal_ms = REAL_REFUSAL_MS if is_real else _refusal_ms(site, profile)
    # A single failure gets this duration too, because it is also the time for which a run waits for the retry.
    durations_ms = dict.fromkeys((*ERRORS, *REFUSALS), refusal_ms) | {CALL_SLOW: SLOW_MS}
    return [Fault(at_ms, kind, EVERY_INSTANCE, 0, durations_ms.get(kind, DOWN_MS), trigger) for kind in kinds_at(site)]


def _usual_ms(moment: str, profile: Profile, test: ServiceTest) -> int:
    return max(0, min(int(test.seconds * 400), profile.moments[moment] - 1000))


def _first_of_each_kind(moments: Sequence[str], profile: Profile, moments_max: int) -> Iterator[str]:
    counts: Counter[tuple[str, str]] = Counter()
    for moment in moments:
        site = profile.sites[moment]
        counts[site.service, site.kind] += 1
        if counts[site.service, site.kind] <= moments_max:
            yield moment


def _at_first_read(cell: Fault, profile: Profile) -> Fault:
    """Move the refusal of a write to the first of the reads that lead up to it, where its seed has always struck."""
    while cell.kind == CALL_REFUSED and (before := profile.sites[cell.trigger].follows):
        if not profile.sites[before].only_reads:
            break
        cell = cell._replace(trigger=before)
    return cell


def _refusal_ms(site: Site, profile: Profile) -> int:
    if site.kind == observed.SEND and profile.uses_librdkafka:
        return LIBRDKAFKA_SEND_MS
    return REFUSAL_MS.get(site.kind, OTHER_REFUSAL_MS)


def _sweeps(cells: dict[int, Fault], test: ServiceTest) -> Iterator[dict[int, Fault]]:
    """Divide cells among as few sweeps as their inputs allow, with the likeliest in the first. A sweep reports only
    at its end, so the order within it does not matter, and is that of the seeds."""
    cells_max = max(1, min(CELLS_OF_A_SWEEP_MAX, len(test.inputs) // INPUTS_OF_A_CELL_MIN))
    seeds = likeliest_first(cells)
    size = ceil(len(seeds) / ceil(len(seeds) / cells_max)) if seeds else 1
    for start in range(0, len(seeds), size):
        if len(own := seeds[start : start + size]) > 1:
            yield _spread({seed: cells[seed] for seed in sorted(own)}, test.seconds * 1000)


def _spread(cells: dict[int, Fault], end_ms: float) -> dict[int, Fault]:
    """Give each cell of a sweep its share of the inputs."""
    step_ms = end_ms / len(cells)
    return {seed: cell._replace(at_ms=ceil(turn * step_ms)) for turn, (seed, cell) in enumerate(cells.items())}
