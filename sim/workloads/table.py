"""This module is the table of the optional workloads, from which each seed draws some. To have a feature of the broker
simulated, add its workload to `WORKLOADS`.

A plain seed is of one of two kinds. Half of the seeds have `few-features`, and get two of `FEATURES`. The others draw
each feature by itself, with its share. Both kinds draw the remaining workloads, such as the background, by their
shares.

Invariant: a workload draws from random streams of its own, so it has no influence on the plan of a seed that does not
use it.
"""

from collections.abc import Callable, Collection, Iterable
from functools import partial
from random import Random
from typing import Final, NamedTuple

import attrs

from odradek.sim.plans.plan import Plan
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import (
    access,
    acls,
    aimed,
    audit,
    backlog,
    bad_links,
    bad_machine,
    bandwidth,
    commit_holds,
    compaction,
    controllers,
    conversion,
    crowd,
    cut_off,
    defaults,
    deleted_topics,
    dense,
    distance,
    durability_changes,
    emulation,
    erasure,
    error_responses,
    fast_ending,
    few_features,
    forgotten_authorizer,
    full_nodes,
    hand_written,
    held_files,
    hung_reads,
    index_files,
    innocent,
    insync,
    lasting_fault,
    late_faults,
    least_rights,
    logins,
    long_log,
    lost_disks,
    maintenance,
    many_producers,
    mirror,
    misconfigured,
    mixed,
    monitoring,
    namesakes,
    network_day,
    noted_clients,
    oauth,
    operator,
    options,
    ordinary_day,
    portions,
    quotas,
    racks,
    reactions,
    request_shapes,
    rest,
    restore,
    rot,
    schemas,
    scrub,
    shares,
    short_timers,
    step_budget,
    streams,
    subscribers,
    tampering,
    throttles,
    tiering,
    topic_rules,
    transactions,
    trash,
    trespass,
    uneven,
    upgrade,
    waiting,
    walkthroughs,
    wrong_clocks,
    zombies,
)
from odradek.sim.workloads.own_faults import OWN_FAULTS
from odradek.sim.world.randomness import stream

DRAWN: Final = "drawn"
"""The name that stands for the workloads that the seed draws."""

NONE: Final = "none"
"""The name that stands for no workload."""


class Workload(NamedTuple):
    """This is an optional addition to a simulated run. Workloads extend a plan in the order of their names."""

    extend: Callable[[Plan, Random], Plan]
    """Adds topics, clients, settings and faults to a drawn plan."""
    attach: Callable[[Simulation], None] = lambda run: None
    """Adds programs and checkers to a run of such a plan, before any node starts."""
    share: float = 0.35
    """The share of seeds that draw the workload, among those that are not dense and whose plans it fits."""
    fits: Callable[[Plan], bool] = lambda plan: True
    """Returns whether the workload can be added to a plan."""
    is_first: bool = False
    """Whether it extends a plan before the others do, because it changes which of them fit."""
    others: Callable[[Plan, set[str]], set[str]] = lambda plan, wanted: wanted
    """Returns the workloads that the extended plan goes on with, given those that are wanted so far."""
    needs: tuple[str, ...] = ()
    """The workloads without which it never fits. A fleet names them together with it."""
    is_last: bool = False
    """Whether it extends a plan after the others have, because it changes the clients that they add."""
    is_in_fleets: bool = True
    """Whether a fleet gives it a share of its time. Otherwise only a run that names the workload has it."""
    is_background: bool = False
    """Whether it belongs to ordinary runs, and tests no feature of its own. It extends a plan after all other
    workloads, whose `others` cannot leave it out. Dense seeds, and those with few features, draw it as often
    as the other seeds do."""


SHARES_IF_DENSE: Final = {
    **{"dense": 1.0, "fast-ending": 1.0, "transactions": 0.25, "zombies": 0.2, "controllers": 0.15},
    **{"compaction": 0.1, "tiering": 0.1, "crowd": 0.05, "mixed": 0.25, "shares": 0.05},
    "least-rights": 0.15,
    **{"deleted-topics": 0.05, "error-responses": 0.3, "reactions": 0.3, "index-files": 0.3, "portions": 0.1},
    "backlog": 0.1,
    "conversion": 0.4,
    "durability-changes": 0.05,
    "erasure": 0.08,
    "forgotten-authorizer": 0.2,
    "full-nodes": 0.15,
    "monitoring": 0.4,
    "namesakes": 0.1,
    "noted-clients": 0.2,
    "options": 0.75,
    "short-timers": 0.5,
    **{"lost-disks": 0.3, "wrong-clocks": 0.2, "bandwidth": 0.15, "defaults": 0.2},
}
"""The share of the dense seeds that draw each of these workloads."""
TIERED_ERASURES: Final = 0.4
"""The share of the seeds with `erasure` that draw `tiering`. By chance alone, they would seldom meet."""
RARER_IF_DENSE: Final = 8
"""Dense seeds draw any other workload this many times less often than the other seeds do, unless it needs another one.
Such workloads take most of their steps after the faults."""

WORKLOADS: Final[dict[str, Workload]] = {
    "access": Workload(access.extend, access.attach),
    "acls": Workload(acls.extend, acls.attach, share=0.8, fits=acls.fits, needs=("access",)),
    "aimed": Workload(aimed.extend, share=0.5),
    "audit": Workload(audit.extend, audit.attach, share=0.25, fits=audit.fits),
    "backlog": Workload(backlog.extend, backlog.attach, share=0.1, fits=backlog.fits, others=backlog.others),
    "bad-links": Workload(bad_links.extend, fits=bad_links.fits),
    "bad-machine": Workload(
        bad_machine.extend,
        bad_machine.attach,
        share=0.2,
        fits=bad_machine.fits,
        is_first=True,
        others=bad_machine.others,
    ),
    "bandwidth": Workload(bandwidth.extend, share=0.15),
    "commit-holds": Workload(
        commit_holds.extend,
        commit_holds.attach,
        share=0.15,
        fits=commit_holds.fits,
        needs=("transactions",),
        is_last=True,
    ),
    "compaction": Workload(compaction.extend, compaction.attach),
    "controllers": Workload(controllers.extend, fits=controllers.fits),
    "conversion": Workload(conversion.extend, share=0.4, fits=conversion.fits),
    "crowd": Workload(crowd.extend, crowd.attach, share=0.2),
    "cut-off": Workload(cut_off.extend, cut_off.attach, share=0.4, fits=cut_off.fits, is_background=True),
    "defaults": Workload(defaults.extend, share=0.2, is_first=True),
    "deleted-topics": Workload(deleted_topics.extend, deleted_topics.attach, share=0.1, fits=deleted_topics.fits),
    "dense": Workload(dense.extend, share=0.8, is_first=True),
    "distance": Workload(distance.extend, share=0.15, fits=distance.fits),
    "durability-changes": Workload(
        durability_changes.extend, durability_changes.attach, share=0.15, fits=durability_changes.fits, is_last=True
    ),
    "emulation": Workload(emulation.extend, share=0.1, is_background=True),
    "erasure": Workload(erasure.extend, erasure.attach, share=0.15, fits=erasure.fits),
    "error-responses": Workload(error_responses.extend, share=0.3, fits=error_responses.fits),
    "fast-ending": Workload(fast_ending.extend, fast_ending.attach, share=0.85),
    "few-features": Workload(few_features.extend, share=0.5, is_background=True),
    "forgotten-authorizer": Workload(
        forgotten_authorizer.extend, forgotten_authorizer.attach, fits=forgotten_authorizer.fits, is_last=True
    ),
    "full-nodes": Workload(full_nodes.extend, full_nodes.attach, share=0.25, fits=full_nodes.fits, is_last=True),
    "held-files": Workload(held_files.extend, share=0.0, is_in_fleets=False),
    "hand-written": Workload(hand_written.extend, share=0.8, fits=hand_written.fits, is_background=True),
    "hung-reads": Workload(hung_reads.extend, share=0.25),
    "index-files": Workload(index_files.extend, share=0.3),
    "innocent": Workload(innocent.extend, innocent.attach, share=0.9, fits=innocent.fits, is_background=True),
    "insync": Workload(insync.extend, insync.attach, share=0.25, fits=insync.fits),
    "lasting-fault": Workload(
        lasting_fault.extend, lasting_fault.attach, share=1.0, fits=lasting_fault.fits, is_background=True
    ),
    "late-faults": Workload(late_faults.extend, late_faults.attach, share=1.0, is_background=True),
    "least-rights": Workload(least_rights.extend, least_rights.attach, share=0.7, fits=least_rights.fits, is_last=True),
    "logins": Workload(logins.extend, logins.attach, share=0.25),
    "long-log": Workload(long_log.extend, long_log.attach, share=0.15, fits=long_log.fits),
    "lost-disks": Workload(lost_disks.extend, fits=lost_disks.fits, needs=("dense",)),
    "maintenance": Workload(
        maintenance.extend, maintenance.attach, share=0.8, fits=maintenance.fits, is_background=True
    ),
    "many-producers": Workload(
        many_producers.extend,
        many_producers.attach,
        share=0.05,
        fits=many_producers.fits,
        needs=("dense",),
        is_last=True,
    ),
    "mirror": Workload(mirror.extend, mirror.attach, share=0.2, fits=mirror.fits),
    "mixed": Workload(mixed.extend, mixed.attach, share=0.25, fits=mixed.fits),
    "monitoring": Workload(monitoring.extend, monitoring.attach, share=0.5),
    "namesakes": Workload(namesakes.extend, namesakes.attach, share=0.15, fits=namesakes.fits),
    "network-day": Workload(
        network_day.extend,
        network_day.attach,
        share=0.15,
        fits=network_day.fits,
        is_first=True,
        others=network_day.others,
    ),
    "noted-clients": Workload(
        noted_clients.extend, noted_clients.attach, share=0.4, fits=noted_clients.fits, is_last=True
    ),
    "oauth": Workload(oauth.extend, oauth.attach, share=0.5, fits=oauth.fits, needs=("logins",)),
    "operator": Workload(
        operator.extend, operator.attach, share=0.2, fits=operator.fits, is_first=True, others=operator.others
    ),
    "options": Workload(options.extend, options.attach, share=0.75, is_last=True),
    "ordinary-day": Workload(
        ordinary_day.extend,
        ordinary_day.attach,
        share=0.3,
        fits=ordinary_day.fits,
        is_first=True,
        others=ordinary_day.others,
    ),
    "portions": Workload(portions.extend, share=0.1, fits=portions.fits),
    "quotas": Workload(quotas.extend, quotas.attach, share=0.4, fits=quotas.fits),
    "racks": Workload(racks.extend, racks.attach, share=0.3, fits=racks.fits),
    "reactions": Workload(reactions.extend, share=0.3, is_last=True),
    "request-shapes": Workload(request_shapes.extend, share=0.9, is_background=True),
    "rest": Workload(rest.extend, rest.attach, share=1.0, fits=rest.fits),
    "rot": Workload(rot.extend, share=0.6, fits=rot.fits, is_first=True),
    "schemas": Workload(schemas.extend, schemas.attach, share=0.15, fits=schemas.fits),
    "scrub": Workload(scrub.extend, scrub.attach, share=0.25),
    "shares": Workload(shares.extend, shares.attach, share=0.25, fits=mixed.fits),
    "short-timers": Workload(short_timers.extend, share=0.4, is_last=True),
    "step-budget": Workload(step_budget.extend, share=1.0, is_background=True),
    "streams": Workload(streams.extend, streams.attach, share=0.15, fits=mixed.fits),
    "subscribers": Workload(subscribers.extend, subscribers.attach, fits=mixed.fits),
    "tampering": Workload(tampering.extend, tampering.attach, share=0.8, fits=tampering.fits, needs=("logins",)),
    "throttles": Workload(throttles.extend, throttles.attach, share=0.25, fits=throttles.fits),
    "tiering": Workload(tiering.extend, tiering.attach, share=0.2),
    "topic-rules": Workload(topic_rules.extend, topic_rules.attach, share=0.2, fits=topic_rules.fits),
    "tiering-misconfigured": Workload(
        misconfigured.extend, misconfigured.attach, share=0.4, fits=misconfigured.fits, needs=("tiering",)
    ),
    "tiering-restore": Workload(restore.extend, restore.attach, share=1.0, fits=restore.fits, needs=("tiering",)),
    "transactions": Workload(transactions.extend, transactions.attach, share=0.5),
    "trash": Workload(trash.extend, trash.attach, share=0.08, fits=trash.fits),
    "trespass": Workload(trespass.extend, trespass.attach, share=0.7, fits=trespass.fits, needs=("access",)),
    "uneven": Workload(uneven.extend, fits=uneven.fits),
    "waiting": Workload(waiting.extend, share=0.5, fits=waiting.fits, needs=("shares",)),
    "walkthroughs": Workload(walkthroughs.extend, walkthroughs.attach, share=0.0, is_in_fleets=False),
    "upgrade": Workload(
        upgrade.extend, upgrade.attach, share=0.12, fits=upgrade.fits, is_first=True, others=upgrade.others
    ),
    "wrong-clocks": Workload(wrong_clocks.extend, fits=wrong_clocks.fits, needs=("dense",)),
    "zombies": Workload(zombies.extend, zombies.attach, share=0.6, fits=zombies.fits, needs=("transactions",)),
}

IN_FLEETS: Final = tuple(name for name, workload in WORKLOADS.items() if workload.is_in_fleets)

VARIATIONS: Final = frozenset(
    {"dense", "error-responses", "fast-ending", "index-files", "options", "reactions", "short-timers"}
)
"""The workloads that vary how the nodes, clients and faults of any plan behave, and add no client."""

FEATURES: Final = tuple(
    name for name in IN_FLEETS if not (WORKLOADS[name].is_background or name in VARIATIONS or name in OWN_FAULTS)
)
"""The workloads of which a seed with few features draws two. Those that need the run to themselves are left out."""


def extended(plan: Plan, names: Collection[str]) -> Plan:
    """The plan with those of these workloads that fit it.  The order of the names does not matter."""
    wanted = selected(plan.seed, names)
    if few_features.NAME in wanted:
        wanted |= _with_needs(few_features.draw_features(plan.seed, FEATURES, partial(_fit_a_dense_plan, plan)))
    background = {name for name in wanted if name in WORKLOADS and WORKLOADS[name].is_background}
    for name in sorted(WORKLOADS, key=_position):
        if name not in wanted or not WORKLOADS[name].fits(plan):
            continue
        plan = WORKLOADS[name].extend(plan, stream(plan.seed, "workload", name))
        plan = attrs.evolve(plan, workloads=(*plan.workloads, name))
        wanted = WORKLOADS[name].others(plan, wanted) | background
    return plan


def _with_needs(names: Collection[str]) -> set[str]:
    """Return these workloads, and those that they need."""
    return {*names, *(needed for name in names for needed in WORKLOADS[name].needs)}


def _fit_a_dense_plan(plan: Plan, features: Collection[str]) -> bool:
    """Return whether the dense form of a plan can have all these features together."""
    return set(features) <= set(extended(plan, _with_needs([dense.NAME, *features])).workloads)


def _position(name: str) -> tuple[bool, bool, bool, str]:
    """Return the key by which workloads are sorted before they extend a plan."""
    workload = WORKLOADS[name]
    return workload.is_background, not workload.is_first, workload.is_last, name


def selected(seed: str, names: Collection[str]) -> set[str]:
    """Return the names, with the workloads that the seed draws in place of `DRAWN`. They may not all fit its plan.
    The two features of `few-features` are not among them yet, because they depend on the plan."""
    named = set(names) - {DRAWN}
    wanted = named | _drawn(seed, named) if DRAWN in names else named
    return wanted | {dense.NAME} if few_features.NAME in wanted else wanted


def _drawn(seed: str, named: set[str]) -> set[str]:
    """Draw the workloads of a seed, which has those in `named` too."""
    draws = {name: stream(seed, "draws", name).random() for name in WORKLOADS}

    def has(name: str) -> bool:
        return name in named or draws[name] < WORKLOADS[name].share

    if has(few_features.NAME):
        candidates = [name for name, row in WORKLOADS.items() if row.is_background or name in VARIATIONS]
        return {name for name in candidates if draws[name] < _share_if_dense(name)}
    is_dense = has(dense.NAME)
    shares = {name: _share_if_dense(name) if is_dense else row.share for name, row in WORKLOADS.items()}
    if draws["erasure"] < shares["erasure"]:
        shares["tiering"] = TIERED_ERASURES
    return {name for name in WORKLOADS if draws[name] < shares[name]}


def _share_if_dense(name: str) -> float:
    workload = WORKLOADS[name]
    is_as_frequent = workload.needs or workload.is_background
    return SHARES_IF_DENSE.get(name, workload.share if is_as_frequent else workload.share / RARER_IF_DENSE)


def known(names: Iterable[str]) -> tuple[str, ...]:
    """The names, sorted and without `NONE`.  Raises ValueError for one that is not in the table."""
    sorted_names = tuple(sorted(set(names) - {NONE}))
    for name in sorted_names:
        if name != DRAWN and name not in WORKLOADS:
            raise ValueError(f"no workload is called {name!r}; there are: {', '.join([*WORKLOADS, DRAWN, NONE])}")
    return sorted_names
