"""This module makes the findings about elections: records lost in an unclean election, and partitions that wait for a
replica rather than lose any."""

from collections.abc import Iterator, Sequence

from odradek.core.log.files.losses import UNKNOWN_END, Loss
from odradek.io.tools.health.evidence import NodeEvidence
from odradek.io.tools.health.findings import DATA_LOSS, ELECTION_WAITS, Finding

NAMED_MAX = 3


def election_findings(nodes: Sequence[NodeEvidence]) -> Iterator[Finding]:
    """Yield a health finding for each node that reports records lost in an unclean election. One more finding covers
    all partitions that stay without a leader, waiting for a replica so as not to lose records."""
    states = [node.state for node in nodes if node.state is not None]
    for state in states:
        if count := len(state.losses) + state.unlisted_losses:
            named = [_described(loss, state.disk.path) for loss in state.losses[:NAMED_MAX]]
            text = f"node {state.node} reports records lost in an unclean election: {_joined(named, count)}"
            advice = (
                "`odradek partition losses` lists them. When you have dealt with them, run "
                "`odradek partition losses --dismiss`."
            )
            yield Finding(DATA_LOSS, text, advice, [state.node], count)
    if waiting := next((state.waiting for state in states if state.leader >= 0), ()):
        named = [f"{partition} for broker {' or '.join(map(str, holders))}" for partition, holders in waiting]
        text = "partitions wait for a replica that may have records which the running ones lack: " + _joined(
            named[:NAMED_MAX], len(waiting)
        )
        advice = (
            "Start those brokers. If they all run, their logs conflict, and the partition is held. In that case, or if "
            "their records are lost for good, `odradek partition elect --unclean --all` elects "
            "the best running replica, and gives up what it lacks."
        )
        yield Finding(ELECTION_WAITS, text, advice, amount=len(waiting))


def _described(loss: Loss, directory: str) -> str:
    partition = f"{loss.topic}-{loss.partition}"
    if loss.end == UNKNOWN_END:
        return f"{partition} from offset {loss.first} on, if another replica had more"
    kept = f"up to {loss.kept_end - 1} in {directory}/{loss.file}" if loss.file else "no copy is kept"
    return f"{partition} offsets {loss.first} to {loss.end - 1} ({kept})"


def _joined(named: list[str], count: int) -> str:
    more = [f"{count - len(named)} more"] if count > len(named) else []
    return "; ".join([*named, *more])
