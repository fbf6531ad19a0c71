"""The judgement over all links of a cluster: which nodes are to blame for those that fail?

A *link* is here the network path between two nodes. A failed link does not show which of its ends is faulty, so `judge`
looks at all of them together. It is a pure function: `link_observer` makes the observations, and `network` collects
them and keeps the result.

A *machine* is here a computer (`broker.machine`). A *failure domain* is a rack if the cluster has at least three racks,
and otherwise a machine.

Invariant: a node is blamed only if two failure domains have failed links to the suspected node, machine or rack, and
each of the two has since passed a test with another domain. A test between these two counts. In addition, the fault
must do harm: replication fails too, or clients are shut out, or their requests wait for a connection that the suspect
cannot open. A failed test alone is only reported.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from odradek.core.controller.partitions.sites import NodeGroups, Site, failure_domains, machines_of
from odradek.core.limits import KIB
from odradek.core.types import NodeId

WITNESSES_MIN: Final = 2
FLOOR_BYTES_PER_S: Final = 64 * KIB
"""A machine is *busy* while its nodes together send and receive at least this much."""
FAILED_CHECKS: Final = 5
"""A link has failed if it has passed no test for this many checks of the watchdog, which are 2 s apart."""
BUSY_FAILED_CHECKS: Final = 8
"""The links of a busy machine get this many checks, because its full queues may delay or drop the packets of a test."""


class LinkState(IntEnum):
    """What the source of a link has observed of its target. The numbers are sent between nodes, and a node takes a
    number that its release does not know for `PENDING`."""

    PASSED = 0
    """A new connection has carried a large message in each direction."""
    PENDING = 1
    """A test takes long, and may still succeed."""
    SLOW_FETCH = 2
    """The response to a fetch takes long, and its bytes keep arriving."""
    NO_CONNECTION = 3
    """A test could not open its connection."""
    NO_RESPONSE = 4
    """A test has opened its connection, and then received an error or nothing."""
    STALLED_FETCH = 5
    """The tests pass, but fetches receive only errors or nothing, also on a new connection."""
    TOO_SLOW = 6
    """The target has failed a test of its speed, and a third node has passed a much harder one."""
    SILENT_FETCH = 7
    """Fetches have received only errors or nothing for some seconds."""
    DENIED = 8
    """The target has refused the login of a test, or its right to send it."""
    NO_CONTROLLER_CONNECTION = 9
    """A test could not connect to the controller listener of a broker, which the broker's clients do not use."""
    TARGET_FULL = 10
    """A test could not connect to a node that reports that it turns connections away, because it is at a limit."""
    BLOCKED_REQUESTS = 11
    """The tests have failed, and the source's work for its clients gets no connection either. Examples are the
    confirmation of a coordinator, the markers of a transaction, and the state of a share partition."""


FAULTS_OF_TARGET: Final = (LinkState.STALLED_FETCH, LinkState.TOO_SLOW)
"""These failures are evidence only against the target. An ordinary test does not show them."""
NOT_CONNECTED: Final = (LinkState.NO_CONNECTION, LinkState.NO_CONTROLLER_CONNECTION)
FAILURES: Final = (*NOT_CONNECTED, LinkState.NO_RESPONSE, LinkState.DENIED, LinkState.TARGET_FULL, *FAULTS_OF_TARGET)
FAILED_FETCHES: Final = (LinkState.SILENT_FETCH, LinkState.STALLED_FETCH)
"""The network need not be the cause of these. Nodes also refuse each other's fetches while their metadata differs, as
it does if one of them cannot fetch it from the active controller."""
REPLICATION_FAILURES: Final = (LinkState.SILENT_FETCH, *FAULTS_OF_TARGET)


class ObservedLink(NamedTuple):
    """One observation. A pair of nodes can have several: of each direction, of each listener, and of the fetches."""

    source: NodeId
    target: NodeId
    state: LinkState
    age_checks: int = 0
    """The age in checks of the watchdog. For `PASSED`, it counts from the start of the test that passed. Otherwise it
    counts from the start of the first test that has not passed."""
    bytes_per_s: int = 0
    """The speed of a `SLOW_FETCH`."""

    @property
    def ends(self) -> frozenset[NodeId]:
        return frozenset((self.source, self.target))

    @property
    def has_failed(self) -> bool:
        return self.state in FAILURES and self.age_checks >= FAILED_CHECKS

    @property
    def is_in_doubt(self) -> bool:
        """Whether the link has failed, or may be about to."""
        return self.state in (LinkState.PENDING, LinkState.SILENT_FETCH) or self.state in FAILURES


class LinkJudgement(NamedTuple):
    """The result of `judge`."""

    blamed: dict[NodeId, list[ObservedLink]]
    """The nodes that are newly blamed, each with the failed links of its machine."""
    cleared: list[NodeId]
    """The nodes that were blamed before, and pass their tests again."""
    unexplained: list[ObservedLink]
    """The failed links for which no node is blamed."""
    slow_leaders: list[NodeId]
    """The leaders whose speed must be tested, because their responses are slow although their machines are not busy."""


def judge(
    links: Sequence[ObservedLink],
    sites: Mapping[NodeId, Site],
    bytes_per_s: Mapping[NodeId, int],
    blamed: Collection[NodeId],
) -> LinkJudgement:
    """Blame the smallest node, machine or rack that is an end of every failed link, if two witnesses agree, and if the
    fault does harm (`_Evidence.shows_harm`).

    `links` connect running nodes, `bytes_per_s` is the traffic of each node, and `blamed` are the nodes that earlier
    judgements have blamed. A *witness* is a failure domain (`controller.sites`) with a node whose link to the suspect
    has failed, which has since passed a test with another domain, and whose other links are not in doubt. If that
    blames no node, the links are judged once more without the `FAILED_FETCHES`, which may only follow from the fault.

    In this table, A, B, C and D are machines, and the links that are not named pass their tests. A "rack of three" is
    one rack in a cluster that has three racks.

        failed links                            blamed      because
        --------------------------------------  ----------  -------------------------------------------------------
        A-B, A-C                                A           B and C work with each other
        A-B, A-C, of only one node of A         that node   it is the smallest explanation
        of all machines in one rack of three    those       they are the smallest explanation
        A cannot connect; its fetches go on     none        it serves its clients, and replicates
        A is full, or refuses logins            none        the same holds, unless fetches fail too
        A cannot connect, and requests need it  A           its clients wait, as for the commit of an offset
        A-B                                     none        either end may be faulty
        A-B, of several nodes of B              none        B is one witness
        A-B, A-C; B and C share a rack of three none        that rack is one witness
        A-B, A-C; B-C is in doubt or untested   none        the whole network may be failing
        A-B, A-C; only fetches fail on B-C      A           B may get no metadata from A, and so disagree with C
        A-B, A-C, B-C; or A and B with C and D  none        no minority explains them
        A-B, A-C, briefly; A is busy            none        a full queue also drops packets
        none; fetches from A are slow           none        bytes arrive; unless A is busy, its speed is tested
        fetches of B and C from A stall         A           it is useless as a leader, whatever the cause
        fetches of A from B and C stall         none        a follower that lags only leaves the ISRs
        A-B, A-C; D was blamed before           A, and D    the links of D are explained already

    A blamed node is cleared when it passes a test with another machine, and at most one domain still doubts it.
    """
    evidence = _Evidence(links, sites, bytes_per_s, frozenset(blamed))
    cleared = [node for node in sorted(blamed) if evidence.clears(node)]
    slow_leaders = sorted({link.target for link in links if link.state is LinkState.SLOW_FETCH} - evidence.busy)
    tested = [link for link in links if link.state not in FAILED_FETCHES]
    for considered in (evidence, _Evidence(tested, sites, bytes_per_s, frozenset(blamed))):
        for suspects in considered.explanations():
            if len(considered.witnesses_against(suspects)) >= WITNESSES_MIN and evidence.shows_harm(suspects):
                failures = {node: evidence.failures_of_machine(node) for node in sorted(suspects)}
                newly_blamed = {node: failed for node, failed in failures.items() if failed}
                return LinkJudgement(newly_blamed, cleared, [], slow_leaders)
    return LinkJudgement({}, cleared, evidence.failed, slow_leaders)


class _Evidence:
    """The arguments of `judge`, arranged for its look-ups."""

    def __init__(
        self,
        links: Sequence[ObservedLink],
        sites: Mapping[NodeId, Site],
        bytes_per_s: Mapping[NodeId, int],
        blamed: frozenset[NodeId],
    ) -> None:
        self.machines = machines_of(sites)
        self.domains = failure_domains(sites)
        self.busy = _busy_nodes(links, sites, bytes_per_s)
        self.failed = [link for link in links if link.has_failed and blamed.isdisjoint(link.ends)]
        """The failed links that need an explanation."""
        self.links_of: dict[NodeId, list[tuple[NodeId, ObservedLink]]] = {node: [] for node in sites}
        """For each node, its links with the nodes that are not blamed, each as (other end, link)."""
        for link in links:
            for node, peer in ((link.source, link.target), (link.target, link.source)):
                if peer not in blamed:
                    self.links_of[node].append((peer, link))
        self._unblamed = [node for node in sites if node not in blamed]

    def explanations(self) -> Iterator[frozenset[NodeId]]:
        """Yield each node, then each machine, then each failure domain that is an end of every failed link."""
        if not self.failed:
            return
        single_nodes: NodeGroups = {node: node for node in self.machines}
        for groups in (single_nodes, self.machines, self.domains):
            for end in sorted(self.failed[0].ends):
                suspects = frozenset(node for node in self._unblamed if groups[node] == groups[end])
                if all(suspects & link.ends for link in self.failed):
                    yield suspects

    def witnesses_against(self, suspects: frozenset[NodeId]) -> set[NodeId]:
        """Return the failure domains that are witnesses against the suspects. A node on a suspect's own machine does
        not count."""
        checks_min = BUSY_FAILED_CHECKS if suspects & self.busy else FAILED_CHECKS
        witnesses = set()
        for suspect in sorted(suspects):
            for peer, link in self.links_of[suspect]:
                if peer in suspects or self.machines[peer] == self.machines[suspect]:
                    continue
                accuses = link.has_failed and (link.state not in FAULTS_OF_TARGET or link.target == suspect)
                if accuses and link.age_checks >= checks_min and self._works_without(peer, suspects, link.age_checks):
                    witnesses.add(self.domains[peer])
        return witnesses

    def _works_without(self, node: NodeId, suspects: frozenset[NodeId], failure_checks: int) -> bool:
        """Return whether a node works with all but the suspects. A test that is as old as the failure proves nothing,
        and the checks of two nodes may be up to one interval apart."""
        others = [(peer, link) for peer, link in self.links_of[node] if peer not in suspects]
        return not any(link.is_in_doubt for _, link in others) and any(
            link.state is LinkState.PASSED
            and link.age_checks + 1 < failure_checks
            and self.domains[peer] != self.domains[node]
            for peer, link in others
        )

    def shows_harm(self, suspects: frozenset[NodeId]) -> bool:
        """Return whether replication from or to a suspect fails, or a suspect shuts clients out or cannot serve them.

        It shuts them out if it accepts no connections, or if it loses large messages. In both cases the records of
        producers never arrive, so replication has nothing at which it could fail. It cannot serve them if its own
        requests get no connection. The blocked requests of other nodes do not count, so a full node keeps its roles.
        """
        for suspect in sorted(suspects):
            for _, link in self.links_of[suspect]:
                accepts_none = link.state is LinkState.NO_CONNECTION and link.target == suspect
                shuts_clients_out = link.has_failed and (accepts_none or link.state is LinkState.NO_RESPONSE)
                cannot_serve = link.state is LinkState.BLOCKED_REQUESTS and link.source == suspect
                if shuts_clients_out or cannot_serve or link.state in REPLICATION_FAILURES:
                    return True
        return False

    def failures_of_machine(self, node: NodeId) -> list[ObservedLink]:
        machines = self.machines
        return [link for link in self.failed if machines[node] in (machines[link.source], machines[link.target])]

    def clears(self, node: NodeId) -> bool:
        """Return whether a blamed node works again."""
        links = [(peer, link) for peer, link in self.links_of[node] if self.machines[peer] != self.machines[node]]
        doubting = {peer for peer, link in links if link.is_in_doubt}
        has_passed = any(link.state is LinkState.PASSED and peer not in doubting for peer, link in links)
        return has_passed and len({self.domains[peer] for peer in sorted(doubting)}) < WITNESSES_MIN


def _busy_nodes(
    links: Sequence[ObservedLink], sites: Mapping[NodeId, Site], bytes_per_s: Mapping[NodeId, int]
) -> set[NodeId]:
    """Return the nodes of busy machines. A leader's own count misses the bytes that buffers have taken earlier and
    deliver now, so what its followers receive counts too."""
    delivered: Counter[NodeId] = Counter()
    for link in links:
        delivered[link.target] += link.bytes_per_s
    machines = {node: -1 - node if site.machine is None else site.machine for node, site in sites.items()}
    traffic: Counter[int] = Counter()
    for node, machine in machines.items():
        traffic[machine] += max(bytes_per_s.get(node, 0), delivered[node])
    return {node for node, machine in machines.items() if traffic[machine] >= FLOOR_BYTES_PER_S}
