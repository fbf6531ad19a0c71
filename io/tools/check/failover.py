"""These checks find out whether the controllers can replace a node that fails, and whether they do so in time."""

from odradek.io.base.text import plural
from odradek.io.client.admin.cluster import METADATA_TOPIC
from odradek.io.client.errors import ClientError
from odradek.io.tools.check.evidence import Evidence
from odradek.io.tools.check.findings import Findings, Gap, on_nodes, unchecked

VOTERS_MIN = 3
VOTER_SILENCE_MS_MAX = 10_000
"""A voter that was last caught up so long before the others counts as lost."""

TIMEOUTS = ("broker.session.timeout.ms", "controller.quorum.fetch.timeout.ms", "controller.quorum.election.timeout.ms")
TIMEOUT_MS_MAX = 30_000
"""If the active controller fails, the `TIMEOUTS` pass one after another.  By default a producer waits for 120 s."""


def voters(evidence: Evidence) -> Findings:
    """The voters are the replicas of the metadata log.  A cluster with ZooKeeper has none."""
    quorum = evidence.quorum
    if isinstance(quorum, ClientError):
        yield unchecked(METADATA_TOPIC, quorum, "Describe on the cluster")
    elif quorum is not None:
        risk = "Without a majority of the voters, no failed leader is replaced."
        count = len(quorum.voters)
        newest_ms = max((voter.caught_up_ms for voter in quorum.voters), default=0)
        active = sum(newest_ms - voter.caught_up_ms <= VOTER_SILENCE_MS_MAX for voter in quorum.voters)
        if count < VOTERS_MIN:
            advice = f"{risk} Run {VOTERS_MIN} controllers on separate machines, and make each a voter."
            yield Gap(METADATA_TOPIC, f"the metadata quorum has {plural(count, 'voter')}", advice)
        elif active - 1 <= count // 2:
            text = f"only {active} of the {count} voters of the metadata quorum are up to date"
            yield Gap(METADATA_TOPIC, text, f"{risk} Bring the others back.")


def timeouts(evidence: Evidence) -> Findings:
    advice = (
        "Producers may give up before a failed node is replaced. Remove the setting from each node's file, and restart "
        "the nodes one at a time."
    )
    for setting in TIMEOUTS:
        for timeout_ms, nodes in evidence.numbers(setting, with_controllers=True).items():
            if timeout_ms > TIMEOUT_MS_MAX:
                yield Gap(setting, f"{setting}={timeout_ms} {on_nodes(nodes)} is above {TIMEOUT_MS_MAX}", advice)
    yield from evidence.unread_brokers()
