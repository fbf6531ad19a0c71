"""The last check of what the clients of a run saw: it runs the history checker, and decides which of its findings the
faults beyond the budget explain. The history checker itself (`history/`) knows nothing of faults."""

from odradek.core.types import NO_OFFSET
from odradek.sim.checkers.account.anomalies import Anomalies
from odradek.sim.history.findings import Finding
from odradek.sim.history.judge import judge
from odradek.sim.history.terms import Terms
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation

ABOUT_THE_FINAL_READING = ("unseen", "vanished")
"""The findings that a loss causes, but also a final reader that could not finish, whose records the auditor reads."""
ABOUT_GENERATIONS = ("zombie-commit", "group-exclusivity")
"""The findings that assume that a group never repeats a generation."""
ALLOWED_AT_RISK = (
    "lost-write",
    "int-poll-skip",
    "poll-skip",
    "offset-gap",
    "end-offset-below-ack",
    "end-offset-regressed",
    "inconsistent-offsets",
    "offset-reuse",
    "zero-offset",
)
"""What a client may see in a partition that damage or an operator has touched: missing records and reused offsets, but
no wrong record. The account judges each missing record."""


def check_history(run: Simulation) -> None:
    """Run the independent history checker. Raises Violation for the first finding that no fault explains."""
    # The excused findings of one partition must not crowd out those of another.
    terms = Terms(examples_max=len(run.history.entries)) if run.faults.beyond else Terms()
    unjudged = {process for processes in run.unjudged_processes for process in processes()}
    entries = [entry for entry in run.history.entries if entry["process"] not in unjudged]
    for finding in judge(entries, terms).findings:
        if not finding.allowed and not _is_excused(run, finding):
            raise Violation(finding.error, finding.text)


def _is_excused(run: Simulation, finding: Finding) -> bool:
    """Return whether faults beyond the budget explain a finding."""
    if not run.faults.beyond:
        return False
    if finding.error in ABOUT_GENERATIONS:
        return run.owners.may_repeat_generations(finding.detail["group"])
    if finding.error == "committed-offset-regressed":
        return run.risks.affect_group(finding.detail["group"])
    partition = next((name for name, key in run.history.keys.items() if str(key) == finding.key), None)
    if partition is None:
        return finding.error in (*ABOUT_THE_FINAL_READING, *ALLOWED_AT_RISK)
    if finding.error in ABOUT_THE_FINAL_READING:
        return run.was_cut_short or run.model.may_be_unreadable(partition)
    if finding.error in ALLOWED_AT_RISK:
        return run.risks.affect_partition(partition, finding.detail.get("offset", NO_OFFSET))
    return run.risks.affect_partition(partition) and Anomalies(run.account, run.leader_logs).is_explained(
        partition, finding
    )
