"""A profile is what the runs without faults show of a service's timing. This module derives it, and fits faults to it.

A *moment* is a sort of event in the service's work, such as a delivery, or a send to a certain topic.
"""

import re
from collections import Counter
from collections.abc import Sequence
from itertools import pairwise
from statistics import median
from typing import Final, NamedTuple

from odradek.sim.testing.command.profile.between_services import Subscription, subscriptions_in
from odradek.sim.testing.judging.model import Recording, ServiceTest
from odradek.sim.testing.judging.roles import STREAMS_TOPICS
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.observed import Clients, Event, Partition
from odradek.sim.testing.services.faults import OF_SERVICES, Fault, draw
from odradek.sim.world.randomness import between, chosen, stream

WRITES: Final = (observed.SEND, observed.DATABASE_COMMIT, observed.HTTP_CALL, observed.MAIL)
AIMED: Final = (
    observed.COMMIT_SENT,
    observed.RESPONSE,
    observed.SERVICE_REPLY,
    *WRITES,
    observed.SERVICE_CALL,
    observed.STATEMENT,
    observed.TRANSACTION,
    observed.DELIVERY,
    observed.COMMIT,
)
"""The kinds of events at which faults are aimed before the random seeds, the most revealing first."""
DELAYED_SENDS: Final = "delayed sends"
"""The `trigger` of the kill before which the service's records stop reaching the brokers, while its commits still do.
A service that commits without waiting for its acknowledgements then loses records, however fast it usually sends."""
MOMENTS_OF_A_KIND_MAX: Final = 12
NUMBERED_MOMENTS_MAX: Final = 4
"""The faults at so many moments of each kind have seeds that keep their meaning between releases."""
EVERY_INSTANCE: Final = -1
"""The `target` of a fault that strikes each instance at that instance's next such moment."""
AIMED_SEEDS: Final = 1_000_000
"""The runs with aimed kills have the seeds from this number on, so that `--seed` repeats them too."""
BEYOND_SESSION: Final = {"pause": 0.5, "cut": 0.25}
"""The share of these faults that outlasts the session timeout, so that the group drops the member."""
COMMIT_TIMER_MS_MIN: Final = 900
"""A service whose commits are at least this far apart is taken to commit on a timer."""
LIBRDKAFKA: Final = re.compile(r"rdkafka|confluent|karafka|rust", re.IGNORECASE)
"""The names that librdkafka and its wrappers give in ApiVersions."""
METADATA_AGE_MS: Final = 300_000
"""Clients refresh their metadata this often by default. Some find a new leader only then."""
TIMEOUT_MS_MAX: Final = 900_000
QUIET_S_MAX: Final = 65.0
"""The default of `ServiceTest.quiet_s` on simulated time. It covers a service that flushes once a minute."""


class Site(NamedTuple):
    """A site says which call of which service a moment is."""

    service: str
    kind: str
    """The kind of its events."""
    target: str
    """The topic, route or statement of a write, or the name of a step or a call; empty for any other moment."""
    server: str
    """The name of the store, or the `host:port` of the stand-in; empty for any other moment."""
    is_kafka: bool
    is_connected: bool
    """False if the service reaches the store without a connection, as it does a file of SQLite."""
    tables: tuple[str, ...] = ()
    """The tables, collections and families of keys that a database commit changes."""
    only_reads: bool = False
    """Whether it is a request to a store or to a web service that changes nothing."""
    follows: str = ""
    """The moment in which the service calls the same server before this one; empty if there is none."""
    only_ends: bool = False
    """Whether the only faults that apply here are those that end the process."""


class ErrorPath(NamedTuple):
    """An error path is a moment that the service reaches in its handling of a fault, such as a dead letter's send."""

    cause: Fault
    """The aimed fault that has revealed it."""
    moment: str
    site: Site


class Profile(NamedTuple):
    """The defaults are those for a service of which nothing is known yet."""

    groups: dict[str, list[Partition]] = {}  # noqa: RUF012 - it is never changed
    """The partitions that each consumer group reads: those of the input, and those between services."""
    session_ms: int = 0
    patience_s: float = QUIET_S_MAX
    """The longest time without progress that the service's timeouts explain."""
    quiet_s: float = QUIET_S_MAX
    """The time without a write after which the service has finished its work."""
    commit_interval_ms: int = 0
    lag_max: int = 0
    """How many records of a partition may stay uncommitted, because the service commits only full batches."""
    moments: dict[str, int] = {}  # noqa: RUF012 - it is never changed
    """The last time at which each moment occurred, in milliseconds since the first input."""
    sites: dict[str, Site] = {}  # noqa: RUF012 - it is never changed
    """What each moment is, in the order of their first occurrences."""
    transaction_ms: int = 0
    uses_librdkafka: bool = False
    subscriptions: Sequence[Subscription] = ()
    error_paths: dict[str, ErrorPath] = {}  # noqa: RUF012 - it is never changed
    """What the aimed runs have revealed, by the `trigger` of the faults that aim there."""
    further_partitions: dict[str, list[Partition]] = {}  # noqa: RUF012 - it is never changed
    """The partitions of declared topics that each group reads beyond `groups`, such as those of a retry topic."""

    @property
    def moments_without_reads(self) -> list[str]:
        """The moments from which seeds are numbered and drawn, so that a seed keeps its meaning between releases."""
        return [moment for moment in self.moments if not self.sites[moment].only_reads]

    def site_of(self, trigger: str) -> Site:
        """Return the site at which a fault aims."""
        return self.error_paths[trigger].site if trigger in self.error_paths else self.sites[trigger]


def moment_of(event: Event, names_service: bool) -> str:
    """Return the name of the moment that an event is, such as `send (invoices)`; empty if it is none. In a system of
    several services, each has its own moments, such as `commit sent in billing`."""
    if event.who in (observed.SOURCE, observed.SCENARIO) or event.kind not in (*AIMED, observed.ACK):
        return ""
    service = f" in {observed.program_of_life(event.who)}" if names_service else ""
    target = _target_of(event)
    if target.startswith("GET ") and event.kind in (observed.DELIVERY, observed.RESPONSE, observed.SERVICE_REPLY):
        return ""  # A request that only reads has nothing to lose.
    if event.kind == observed.MAIL:
        target = event.detail
    if target:
        return f"{event.kind} ({target}){service}"
    return "" if event.kind in (*WRITES, observed.STATEMENT) else event.kind + service


def _target_of(event: Event) -> str:
    if event.read:
        return event.read
    if event.kind in (observed.SERVICE_CALL, observed.SERVICE_REPLY):
        return event.detail
    if event.kind not in WRITES:
        return event.detail if (event.detail, 0) in event.offsets and observed.is_route(event.detail) else ""
    targets = [change.target for change in event.changes] or sorted(topic for topic, _ in event.batches)
    return targets[0] if targets else ""


def _site_of(event: Event, servers: set[str]) -> Site:
    target = _target_of(event)
    if event.kind in (observed.SERVICE_CALL, observed.SERVICE_REPLY):
        return Site(observed.program_of_life(event.who), event.kind, target, "", is_kafka=False, is_connected=True)
    server = event.detail if event.kind in (observed.DATABASE_COMMIT, observed.STATEMENT, observed.MAIL) else ""
    if event.kind == observed.HTTP_CALL:
        server = target.split()[1].partition("/")[0]
    is_kafka = not server and not any(observed.is_route(topic) for topic, _ in event.offsets)
    tables = tuple(dict.fromkeys(change.table for change in event.changes if change.table))
    return Site(
        observed.program_of_life(event.who),
        event.kind,
        target,
        server,
        is_kafka,
        not server or server in servers,
        tables,
        only_reads=bool(event.read),
    )


def sites_of(events: Sequence[Event], servers: set[str], names_service: bool) -> dict[str, Site]:
    """Return the site of each moment among these events, in the order of their first occurrences."""
    sites: dict[str, Site] = {}
    previous_calls: dict[str, Counter[str]] = {}
    """For each moment, how often each call to the same server has come directly before it, for the same delivery."""
    latest_calls: dict[str, dict[str, str]] = {}
    for event in events:
        if event.kind == observed.DELIVERY:
            latest_calls[event.who] = {}
        if moment := moment_of(event, names_service):
            site = sites[moment] = _site_of(event, servers)
            latest = latest_calls.setdefault(event.who, {})
            previous_calls.setdefault(moment, Counter())[latest.get(site.server, "")] += 1
            latest[site.server] = moment
    earlier: dict[str, Site] = {}
    for moment, site in sites.items():
        usual_previous = previous_calls[moment].most_common(1)[0][0]
        # Any other read may be the poll of another thread, which need not come between two calls.
        calls = [
            name
            for name, other in earlier.items()
            if site.server
            and (other.service, other.server) == (site.service, site.server)
            and (name == usual_previous or not other.only_reads)
        ]
        earlier[moment] = site._replace(follows=calls[-1] if calls else "")
    return earlier


def kind_of(moment: str) -> str:
    """Return the kind of event that a moment is."""
    return moment.partition(" (")[0].partition(" in ")[0]


def groups_of(recording: Recording, test: ServiceTest) -> dict[str, list[Partition]]:
    """Return the partitions for which each group has requested its offsets. With one service, only those of the input
    topics count. With several, so do the topics between them."""
    groups = {}
    for group, read in recording.clients.groups.items():
        topics = [topic for topic in test.topics if topic in read]
        if len(test.services) > 1:
            topics += sorted(topic for topic in read.difference(topics) if not topic.endswith(STREAMS_TOPICS))
        if topics:
            groups[group] = [(topic, index) for topic in topics for index in range(test.partitions_of(topic))]
    return groups


def profile_of(recordings: Sequence[Recording], groups: dict[str, list[Partition]], test: ServiceTest) -> Profile:
    """Derive the profile from the references so far, of which the first is the plain one."""
    events = recordings[0].events
    clients = recordings[0].clients
    has_several = len(test.services) > 1
    moments = {moment: event.ms - events[0].ms for event in events if (moment := moment_of(event, has_several))}
    times: dict[str, list[int]] = {}
    commits: dict[str, list[int]] = {}
    for event in events:
        if event.kind in (*WRITES, observed.COMMIT):
            times.setdefault(event.kind, [events[0].ms]).append(event.ms)
        if event.kind == observed.COMMIT_SENT:
            commits.setdefault(event.who, []).append(event.ms)
    session_ms = min(clients.session_ms, TIMEOUT_MS_MAX)
    longest_ms = min(max(clients.rebalance_ms, clients.transaction_ms, METADATA_AGE_MS), TIMEOUT_MS_MAX)
    leaves_lag = any(recording.observation.uncommitted for recording in recordings)
    return Profile(
        groups=groups,
        session_ms=session_ms,
        patience_s=(longest_ms + session_ms) / 1000 + 30,
        quiet_s=min(test.quiet_s, 2 + 2 * max(_gaps(times)) / 1000),
        commit_interval_ms=int(median(_gaps(commits))),
        lag_max=max(largest_commit(recording.events) for recording in recordings) if leaves_lag else 0,
        moments=moments,
        sites=sites_of(events, clients.servers, has_several),
        transaction_ms=min(clients.transaction_ms, TIMEOUT_MS_MAX),
        uses_librdkafka=any(map(LIBRDKAFKA.search, clients.software)),
        subscriptions=subscriptions_in(events, test),
        further_partitions=_further_partitions(clients, groups, test),
    )


def _further_partitions(
    clients: Clients, groups: dict[str, list[Partition]], test: ServiceTest
) -> dict[str, list[Partition]]:
    further: dict[str, list[Partition]] = {}
    for group, read in clients.groups.items():
        for topic in sorted(read.intersection(clients.subscribed, test.declared_topics).difference(test.topics)):
            if (topic, 0) not in groups.get(group, ()):
                further.setdefault(group, []).extend((topic, index) for index in range(test.partitions_of(topic)))
    return further


def _gaps(series: dict[str, list[int]]) -> list[int]:
    return [later - earlier for times in series.values() for earlier, later in pairwise(times)] or [0]


def largest_commit(events: Sequence[Event]) -> int:
    """Return the largest number of records by which one commit has advanced a group."""
    committed: dict[tuple[str, Partition], int] = {}
    largest = 0
    for event in events:
        if event.kind == observed.COMMIT:
            offsets = {(event.detail, partition): span.start for partition, span in event.offsets.items()}
            largest = max(largest, sum(offset - committed.get(key, 0) for key, offset in offsets.items()))
            committed |= offsets
    return largest


def aimed_kills(profile: Profile, seconds: float, overwrites: bool) -> dict[int, Fault]:
    """Return a kill for each moment of the service, by the seed of its run. If the service `overwrites` its state, a
    later input hides a loss, so one more kill strikes at the last input."""
    kills = []
    kinds = set(map(kind_of, profile.moments))
    for kind in AIMED:
        moments = [moment for moment in profile.moments_without_reads if kind_of(moment) == kind]
        if kind == observed.COMMIT and observed.COMMIT_SENT in kinds:
            continue  # Only the commit of a transaction needs a run of its own.
        for moment in moments[:NUMBERED_MOMENTS_MAX]:
            at_ms = max(0, min(int(seconds * 400), profile.moments[moment] - 1000))
            kills.append(Fault(at_ms, "kill", EVERY_INSTANCE, 0, 1000, moment))
    if overwrites and kills:
        kills.append(kills[0]._replace(at_ms=int(seconds * 1000)))
    sends = [kill for kill in kills if kill.trigger.startswith(observed.SEND)]
    if sends and kinds & {observed.COMMIT_SENT, observed.RESPONSE}:
        kills.append(sends[0]._replace(trigger=DELAYED_SENDS))
    return dict(enumerate(kills, AIMED_SEEDS))


def fitted_faults(profile: Profile, seed: int, kinds: tuple[str, ...], seconds: float) -> tuple[Fault, ...]:
    """Draw the faults of a seed. Those of services wait for one of its moments, and some outlast its session."""
    randomness = stream(str(seed), "fitted faults")

    def fitted(fault: Fault) -> Fault:
        if profile.session_ms and randomness.random() < BEYOND_SESSION.get(fault.kind, 0):
            fault = fault._replace(ms=profile.session_ms + between(randomness, 4000, 10_000))
        moment = chosen(randomness, profile.moments_without_reads or [observed.DELIVERY])
        return fault._replace(trigger=moment, lag_ms=chosen(randomness, (0, fault.lag_ms)))

    return tuple(fitted(fault) if fault.kind in OF_SERVICES else fault for fault in draw(seed, kinds, seconds))
