"""This module finds the calls that a service makes only after a fault, so that faults can be aimed at them too.

An *error path* is the moment of such a call together with its *cause*, which is the first aimed fault that has revealed
it. A *cell* is one kind of fault at one moment. A cell on an error path injects the cause again, and its own fault when
the service reaches that moment. For example, the payment gets the status 503, and then the send of the dead letter is
refused.

Invariant: a cell has at most two faults, so a cell on an error path reveals no further ones.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from odradek.sim.testing.command.profile.aiming import ERROR_PATH_SEEDS, cells_at, describe, moments_of
from odradek.sim.testing.command.profile.profile import WRITES, ErrorPath, Profile, moment_of, sites_of
from odradek.sim.testing.judging.model import ServiceTest
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.observed import Event
from odradek.sim.testing.services.faults import Fault

AFTER: Final = ", after "
"""In the name of a cell, this stands between its own fault and its cause."""
ERROR_PATHS_MAX: Final = 24
"""Further ones get a row in the verdict, and no faults."""
IRREVERSIBLE: Final = (observed.COMMIT_SENT, observed.RESPONSE, observed.SERVICE_REPLY, *WRITES)


def revealed_by(
    cause: Fault, events: Sequence[Event], known: set[str], servers: set[str], test: ServiceTest
) -> Iterator[ErrorPath]:
    """Yield the moments among the events since a fault that are not `known`. If the service has taken an irreversible
    step just before such a moment, as a commit is, that step is yielded too: a kill there separates the two."""
    names_service = len(test.services) > 1
    sites = sites_of(events, servers, names_service)
    order = [moment_of(event, names_service) for event in events]
    for moment in moments_of(sites, test):
        if moment in known or sites[moment].kind == observed.COMMIT:
            continue
        yield ErrorPath(cause, moment, sites[moment])
        steps = [
            step
            for step in order[: order.index(moment)]
            if step and sites[step].service == sites[moment].service
            if sites[step].kind in IRREVERSIBLE and not sites[step].only_reads
        ]
        if steps and steps[-1] in known and steps[-1] != cause.trigger:
            yield ErrorPath(cause, steps[-1], sites[steps[-1]]._replace(only_ends=True))


def with_error_paths(profile: Profile, revealed: Sequence[ErrorPath]) -> Profile:
    """Return a profile with each revealed moment once, under the first fault that has led there."""
    paths: dict[str, ErrorPath] = {}
    seen: set[str] = set()
    is_new = False
    for path in revealed:
        # A site with `only_ends` gets only kills and stops, and is kept if the path before it is.
        if not path.site.only_ends:
            is_new = path.moment not in seen
            seen.add(path.moment)
        if is_new:
            paths.setdefault(f"{path.moment}{AFTER}{describe(path.cause)}", path)
    return profile._replace(error_paths=paths)


def error_path_cells(profile: Profile, singles: dict[int, Fault], is_real: bool) -> dict[int, Fault]:
    """Return the cells of all error paths by their seeds. Each injects its cause at the time at which the run with
    only that fault does."""
    cells: list[Fault] = []
    for trigger, path in list(profile.error_paths.items())[:ERROR_PATHS_MAX]:
        at_ms = min(cell.at_ms for cell in singles.values() if describe(cell) == describe(path.cause))
        cells += cells_at(trigger, profile, at_ms, is_real)
    return dict(enumerate(cells, ERROR_PATH_SEEDS))
