"""This module observes the links of one node: it schedules their tests, and watches its fetches and other requests.

A node tests its regular `partners` periodically. It also tests any broker that leaves one of its ISRs, that stalls its
fetches, or to which its requests get no connection. While a link of this node or of a partner is in doubt, it tests all
its partners more often, because the judgement needs the successes too. Brokers test brokers, and voters test voters. In
doubt, brokers also test the dedicated controllers. These never connect to a broker's listener, for which they may have
neither a route nor credentials.

Invariant: a check begins at most `TESTS_PER_CHECK` link tests, and a report has at most `REPORTED_MAX` links.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.cluster.inter_broker import REPLICATION_LANE, InterBrokerClient
from odradek.core.cluster.links import CONNECT_ONLY_LANE
from odradek.core.controller.partitions.sites import NodeGroups, Site, failure_domains
from odradek.core.metadata.admission import PROBE_LANE
from odradek.core.replica.config import STALL_MS
from odradek.core.types import NodeId, Now
from odradek.core.watchdog.blame import BUSY_FAILED_CHECKS, FAILED_CHECKS, FAILURES, LinkState, ObservedLink
from odradek.core.watchdog.link_tests import LANE, LARGE_BYTES, SPEED_LANE, LinkTest, SpeedTest
from odradek.core.watchdog.partners import Partners, partners_of
from odradek.core.watchdog.peers import LANE as STATUS_LANE
from odradek.core.watchdog.peers import PeerChecks, PeerListener

PERIOD_CHECKS: Final = 5
"""The interval of the periodic tests."""
DOUBT_PERIOD_CHECKS: Final = 3
"""The interval of the tests while a link is in doubt. A test that has failed is repeated with the next check."""
SPEED_PERIOD_CHECKS: Final = 15
TESTS_PER_CHECK: Final = 8
SPEED_TESTS_MAX: Final = 4
REPORTED_MAX: Final = 32
"""A report must fit into one packet, so that it crosses a link that loses the large ones."""
SILENT_FETCH_MS: Final = 3000
"""A leader is tested if it has not served the fetches for this long."""
SLOW_FETCH_MS: Final = 10_000
RECONNECT_CHECKS: Final = 2
"""The time that stalled fetches get on a new connection, before they count as failed."""
DIAGNOSTIC_LANES: Final = (LANE, SPEED_LANE, STATUS_LANE, CONNECT_ONLY_LANE, PROBE_LANE)
"""The beginnings of the names of the lanes (see `cluster.links`) on which a node only examines another broker. On all
other lanes between brokers, a request that fails lets a client wait."""


class RunningNodes(NamedTuple):
    """The nodes that this one takes to be running, including itself."""

    brokers: frozenset[NodeId]
    voters: frozenset[NodeId]
    sites: Mapping[NodeId, Site]


class LinkObserver:
    """The tests of one node, and their results."""

    def __init__(self, peers: PeerChecks) -> None:
        self._peers = peers
        self._broker = peers.broker
        self._id = NodeId(peers.broker.config.node_id)
        self._check = 0
        """The number of the current check."""
        self._members = RunningNodes(frozenset(), frozenset(), {})
        self._domains: NodeGroups = {}
        self._broker_partners = Partners([], [])
        self._voter_partners = Partners([], [])
        self._tests: dict[PeerListener, LinkTest] = {}
        self._speed_tests: dict[NodeId, SpeedTest] = {}
        self._reconnected_at: dict[NodeId, int] = {}
        """For each stalled leader that passes its tests: the check at which the fetches got a new connection."""
        self._blocked_at: dict[NodeId, int] = {}
        """For each broker to which a request has recently got no connection: the last check that found this."""

    def observe(self, members: RunningNodes, now: Now, out: Out) -> list[ObservedLink]:
        """Begin a check: evaluate the tests and the fetches, and return the links to report."""
        self._check += 1
        if members != self._members:
            self._members = members
            self._domains = failure_domains(members.sites)
            self._broker_partners = partners_of(self._id, members.brokers, self._domains)
            self._voter_partners = partners_of(self._id, members.voters, self._domains)

        links = []
        for target, test in list(self._tests.items()):
            test.evaluate()
            is_outdated = test.state is LinkState.PASSED and self._check - test.began_at > 2 * PERIOD_CHECKS
            if is_outdated or target not in (self._broker_target(target.node), self._voter_target(target.node)):
                del self._tests[target]
            elif test.state is not None:
                state = test.state
                serves_no_clients = not target.listener and target.node in members.brokers
                if state is LinkState.NO_CONNECTION and serves_no_clients and not self._start_waits_for(target.node):
                    state = LinkState.NO_CONTROLLER_CONNECTION
                links.append(ObservedLink(self._id, target.node, state, self._check - test.since))
        links += self._blocked_links(links)
        links += self._fetch_links(now, out)
        for node, speed_test in self._speed_tests.items():
            if speed_test.is_too_slow:
                links.append(ObservedLink(self._id, node, LinkState.TOO_SLOW, BUSY_FAILED_CHECKS))
        return _select_for_report(links)

    def _start_waits_for(self, node: NodeId) -> bool:
        """Return whether this node is starting, and must register at `node`. A controller listener that accepts no
        connections then shuts out the clients of this node."""
        raft = self._broker.metadata.raft
        return not self._broker.ready and raft is not None and raft.leader == node

    def _blocked_links(self, tested: list[ObservedLink]) -> list[ObservedLink]:
        """Return the links on which requests that clients wait for have recently got no connection. A link counts only
        if its tests have failed too, which is not so for a broker that is busy or has just restarted."""
        failed_lanes = self._broker.links.take_failed_to_send()
        addresses = {(key.host, key.port) for key in failed_lanes if not key.lane.startswith(DIAGNOSTIC_LANES)}
        if addresses:
            for target in map(self._broker_target, sorted(self._members.brokers)):
                if target is not None and (target.host, target.port) in addresses:
                    self._blocked_at[target.node] = self._check
        oldest = self._check - FAILED_CHECKS
        self._blocked_at = {node: check for node, check in self._blocked_at.items() if check >= oldest}
        failed = {link.target for link in tested if link.has_failed}
        return [ObservedLink(self._id, node, LinkState.BLOCKED_REQUESTS) for node in self._blocked_at if node in failed]

    def _fetch_links(self, now: Now, out: Out) -> Iterator[ObservedLink]:
        """Yield the links whose fetches are slow or stalled. Replace the connection of those that stall although the
        tests pass, because only that connection may be broken."""
        following = self._broker.replicas.fetchers
        stalled = following.stalled_leaders(STALL_MS, now.mono)
        self._reconnected_at = {node: check for node, check in self._reconnected_at.items() if node in stalled}
        for leader in following.stalled_leaders(SILENT_FETCH_MS, now.mono):
            target = self._broker_target(leader)
            if target is None:
                continue
            if leader not in stalled or target not in self._tests or self._tests[target].is_in_doubt:
                self._reconnected_at.pop(leader, None)
            elif leader not in self._reconnected_at:
                self._reconnected_at[leader] = self._check
                self._broker.links.abandon(REPLICATION_LANE, target.host, target.port, now, out)
            has_failed = self._check - self._reconnected_at.get(leader, self._check) >= RECONNECT_CHECKS
            state = LinkState.STALLED_FETCH if has_failed else LinkState.SILENT_FETCH
            yield ObservedLink(self._id, leader, state, BUSY_FAILED_CHECKS)
        for leader, bytes_per_s in following.slow_leaders(SLOW_FETCH_MS, now.mono).items():
            yield ObservedLink(self._id, leader, LinkState.SLOW_FETCH, bytes_per_s=bytes_per_s)

    def test_links(self, suspects: Collection[NodeId], now: Now, out: Out) -> None:
        """Begin the link tests that are due, the longest overdue first. `suspects` are the ends of the links in doubt,
        and the blamed nodes."""
        due = {}
        for target, period in self._periods(suspects, now).items():
            test = self._tests.get(target)
            if test is None or (not test.is_running and self._check - test.began_at >= period):
                due[target] = 0 if test is None else test.began_at
        for target in sorted(due, key=due.__getitem__)[:TESTS_PER_CHECK]:
            # Between two brokers, the test of the inter-broker listener already carries large messages.
            is_second_listener = not target.listener and {self._id, target.node} <= self._members.brokers
            test = self._tests.setdefault(target, LinkTest(target))
            test.begin(self._broker.links, 0 if is_second_listener else LARGE_BYTES, self._check, now, out)
            if target.listener:
                self._broker.replicas.context.left_isr.discard(target.node)

    def _periods(self, suspects: Collection[NodeId], now: Now) -> dict[PeerListener, int]:
        """Return the listeners to test, each with the number of checks between two of its tests."""
        replicas, members = self._broker.replicas, self._members
        replicas.context.left_isr &= members.brokers - {self._id}
        controllers = sorted(members.voters - members.brokers)
        tested_brokers = self._broker_partners.regular + sorted(replicas.context.left_isr) + list(self._blocked_at)
        tested_brokers += replicas.fetchers.stalled_leaders(SILENT_FETCH_MS, now.mono)
        tested_voters = self._voter_partners.regular + [node for node in controllers if node in suspects]
        partners = [node for group in (*self._broker_partners, *self._voter_partners) for node in group]
        period = PERIOD_CHECKS
        if any(node in suspects for node in (self._id, *partners)):
            period = DOUBT_PERIOD_CHECKS
            tested_brokers += self._broker_partners.reserve
            tested_voters += self._voter_partners.reserve + controllers
        targets = (*map(self._broker_target, tested_brokers), *map(self._voter_target, tested_voters))
        periods = {target: period for target in targets if target is not None}
        return periods | {target: 1 for target, test in self._tests.items() if test.is_in_doubt}

    def test_speeds(self, slow_leaders: Collection[NodeId], blamed: Collection[NodeId], now: Now, out: Out) -> None:
        """Test the speed of the partners that are slow leaders, and of those that are blamed for being too slow."""
        earlier = self._speed_tests
        self._speed_tests = {
            node: test for node, test in earlier.items() if self._check - test.began_at < SPEED_PERIOD_CHECKS
        }
        partners = self._broker_partners.regular + self._broker_partners.reserve
        for node in partners:
            if node in self._speed_tests or len(self._speed_tests) >= SPEED_TESTS_MAX:
                continue
            was_too_slow = node in blamed and node in earlier and earlier[node].is_too_slow
            others = [other for other in partners if self._domains[other] != self._domains[node]]
            if others and (was_too_slow or node in slow_leaders):
                leader, other = self._broker_target(node), self._broker_target(others[0])
                if leader is not None and other is not None:
                    self._speed_tests[node] = SpeedTest(self._broker.links, leader, other, self._check, was_too_slow)
                    self._speed_tests[node].begin(now, out)

    def _broker_target(self, node: NodeId) -> PeerListener | None:
        """Return the inter-broker listener of a node, if it is a running broker."""
        address = InterBrokerClient(self._broker, node, LANE).address if node in self._members.brokers else None
        return None if address is None else PeerListener(node, address.host, address.port, address.name)

    def _voter_target(self, node: NodeId) -> PeerListener | None:
        """Return the controller listener of a node, if it is another running voter."""
        if node not in self._members.voters:
            return None
        targets = (probe.target for probe in self._peers.probes)
        return next((target for target in targets if target.node == node and not target.listener), None)


def _select_for_report(links: list[ObservedLink]) -> list[ObservedLink]:
    """Return the links that fit into a report: the oldest failures, and at least some of the newest successes."""
    by_age = sorted(links, key=lambda link: link.age_checks)
    passed = [link for link in by_age if link.state is LinkState.PASSED]
    others = [link for link in reversed(by_age) if link.state is not LinkState.PASSED]
    others.sort(key=lambda link: link.state not in FAILURES)
    return (others[: REPORTED_MAX * 3 // 4] + passed)[:REPORTED_MAX]
