"""This module finds the leaders from which this broker cannot replicate, so that its heartbeats can report them.

It runs only at the feature level `STALLED_LEADERS`. At higher levels, `watchdog.network` judges all links instead.

A leader is *stalled* if it has sent no byte in response to a fetch for `STALL_MS`, or has failed the fetches of one
partition for as long. If two failure domains report it, the controller moves its partitions
(`metadata.leader_reports`).

A stall may also be the fault of this broker, or of a network that is slow everywhere. Then another leader would do no
better. So a report rests on *transfer tests*, each of which requests a large response from one broker:

* A broker in a third failure domain must pass a test while the stall lasts.
* If the leader passes too, the fetches first get a new connection, because only the old one may be broken.
* The report lasts for at least `REPORT_MS_MIN`, and until the leader passes a test. Otherwise it would end with the
  move, which ends the fetches, and the balancing of leaders would undo that move.

Invariant: a report names a live broker, and ends when that broker is fenced or restarts. Without a stall, no test is
sent.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.cluster.inter_broker import REPLICATION_LANE, InterBrokerClient
from odradek.core.cluster.links import RequestFailure
from odradek.core.cluster.ports import ClusterServices
from odradek.core.controller.partitions.sites import broker_sites, failure_domains
from odradek.core.controller.state import level
from odradek.core.replica.config import STALL_MS
from odradek.core.types import MS, Instant, NodeId, Now
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import APIS

if TYPE_CHECKING:
    from odradek.core.wire.peers import CheckPeerResponse

LANE: Final = "transfer"
TEST_TIMEOUT_MS: Final = STALL_MS // 10
"""The time for the 1 MiB of a test."""
RETEST_MS: Final = 10_000
"""The pause after a failed test of a reported leader."""
REPORT_MS_MIN: Final = 30_000
DOUBLINGS_MAX: Final = 5
"""If a leader stalls although it passes the tests, no test can show that its fault is over. Each such report of one
process then lasts twice as long as the one before, up to this number of times."""

LEADER_REPORTED: Final = "this broker cannot replicate from a leader, and reports it to the controller"
REPORT_ENDED: Final = "this broker no longer reports a leader"


class TransferTest:
    """A request for a large response from one broker (a `links.Requester`)."""

    __slots__ = ("has_ended", "has_passed")

    def __init__(self, broker: ClusterServices, node: NodeId, now: Now, out: Out) -> None:
        self.has_ended = False
        self.has_passed = False
        request = APIS[ApiKey.CHECK_PEER].request(wants_padding=True)
        InterBrokerClient(broker, node, LANE).send_request(request, TEST_TIMEOUT_MS, self, now, out)

    def on_response(self, body: CheckPeerResponse, now: Now, out: Out) -> None:
        self.has_ended = True
        self.has_passed = bool(body.padding)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        self.has_ended = True


class Suspect:
    """What is known of one stalled leader."""

    __slots__ = ("broker_epoch", "has_reconnected", "leader_test", "other_test", "reported_until", "rounds")

    def __init__(self, broker_epoch: int) -> None:
        self.broker_epoch = broker_epoch
        self.leader_test: TransferTest | None = None
        """The test of the leader that the next check evaluates."""
        self.other_test: TransferTest | None = None
        """The test of another broker that began at the same time."""
        self.rounds = 0
        """The number of such pairs of tests. Each pair tests the next of the other brokers."""
        self.has_reconnected = False
        self.reported_until: Instant | None = None
        """The earliest time at which the report may end; None while the leader is not reported."""

    @property
    def is_being_tested(self) -> bool:
        return any(test is not None and not test.has_ended for test in (self.leader_test, self.other_test))


class StalledLeaders:
    """This class selects the leaders that one broker reports. `check` must be called every few seconds."""

    __slots__ = ("_broker", "_doublings", "_sent", "_suspects")

    def __init__(self, broker: ClusterServices) -> None:
        self._broker = broker
        self._suspects: dict[NodeId, Suspect] = {}
        self._doublings: dict[NodeId, int] = {}
        """For each live broker, how often the duration of its report has doubled (see `DOUBLINGS_MAX`)."""
        self._sent: tuple[NodeId, ...] = ()
        """The leaders that the last heartbeat has reported."""

    @property
    def reported(self) -> tuple[NodeId, ...]:
        return tuple([node for node, suspect in self._suspects.items() if suspect.reported_until is not None])

    @property
    def has_news(self) -> bool:
        """Whether a report has begun or ended since the last heartbeat."""
        return self.reported != self._sent

    def take(self) -> tuple[NodeId, ...]:
        """Return the leaders that the next heartbeat reports."""
        self._sent = self.reported
        return self._sent

    def check(self, now: Now, out: Out) -> None:
        """Look for stalled leaders, evaluate the tests that have ended, and begin the next ones."""
        image, replicas = self._broker.metadata.image, self._broker.replicas
        if level.current(image) != level.STALLED_LEADERS:
            self._suspects.clear()
            return
        is_live = replicas.context.is_live
        stalled = replicas.fetchers.stalled_leaders(STALL_MS, now.mono)
        self._doublings = {node: count for node, count in self._doublings.items() if is_live(node)}
        for node in filter(is_live, stalled):
            self._suspects.setdefault(node, Suspect(image.brokers[node].epoch))

        for node, suspect in list(self._suspects.items()):
            if not is_live(node) or replicas.context.replaced(node, suspect.broker_epoch):
                self._clear(node, out)
            elif suspect.is_being_tested:
                continue
            elif suspect.reported_until is None and node in stalled:
                self._examine(node, suspect, now, out)
            elif suspect.reported_until is None:
                self._clear(node, out)
            elif node not in stalled and suspect.reported_until <= now.mono:
                self._retest(node, suspect, now, out)

    def _examine(self, node: NodeId, suspect: Suspect, now: Now, out: Out) -> None:
        """Report a stalled leader if the last pair of tests puts the fault on it, and otherwise begin the next pair."""
        broker = self._broker
        if suspect.leader_test is not None and suspect.other_test is not None and suspect.other_test.has_passed:
            if not suspect.leader_test.has_passed:
                self._report(node, suspect, REPORT_MS_MIN, now, out)
                return
            if suspect.has_reconnected:
                self._doublings[node] = min(self._doublings.get(node, 0) + 1, DOUBLINGS_MAX)
                self._report(node, suspect, REPORT_MS_MIN << self._doublings[node], now, out)
                return
            suspect.has_reconnected = True
            if (address := InterBrokerClient(broker, node, REPLICATION_LANE).address) is not None:
                broker.links.abandon(REPLICATION_LANE, address.host, address.port, now, out)

        domains = failure_domains(broker_sites(broker.metadata.image))
        involved = (domains[node], domains.get(NodeId(broker.config.node_id)))
        others = [other for other in broker.metadata.image.live_brokers() if domains[other] not in involved]
        if others:
            suspect.leader_test = TransferTest(broker, node, now, out)
            suspect.other_test = TransferTest(broker, others[suspect.rounds % len(others)], now, out)
            suspect.rounds += 1

    def _report(self, node: NodeId, suspect: Suspect, duration_ms: int, now: Now, out: Out) -> None:
        suspect.reported_until = now.mono + duration_ms * MS
        suspect.leader_test = None
        suspect.other_test = None
        out.note(LEADER_REPORTED, level="warning", leader=node)

    def _retest(self, node: NodeId, suspect: Suspect, now: Now, out: Out) -> None:
        """End the report of a leader that has passed a test, and otherwise go on testing it."""
        if suspect.leader_test is None:
            suspect.leader_test = TransferTest(self._broker, node, now, out)
        elif suspect.leader_test.has_passed:
            self._clear(node, out)
        else:
            suspect.leader_test = None
            suspect.reported_until = now.mono + RETEST_MS * MS

    def _clear(self, node: NodeId, out: Out) -> None:
        if self._suspects.pop(node).reported_until is not None:
            out.note(REPORT_ENDED, level="warning", leader=node)
