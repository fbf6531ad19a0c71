"""This module compares the actions and branches of the specifications that simulated runs have taken with those that
they should take.

It works on the tallies of the runs. `branches.py` defines how branches are named.

Invariant: every action that Next reaches in a checked module is expected, unless `UNSEEN` gives a reason why not. Every
entry of `UNSEEN` names an existing action or branch.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.core.controller.partitions.partitions import ElectionSettings
from odradek.sim.checkers.refinement import (
    controllers,
    eligible,
    groups,
    logs,
    partitions,
    producers,
    txn_ids,
    txn_leaders,
)
from odradek.sim.checkers.refinement.branches import branch
from odradek.sim.checkers.refinement.quorum import kraft, reconfig, restored_voter, snapshots
from odradek.specs.checker.spec import Spec

MIN_ISR: Final = 2
"""The `min.insync.replicas` of the topics of simulated clusters."""

AFTER_DAMAGE: Final = "it needs a damaged disk, which few seeds have"
AFTER_A_STALL: Final = "a leader must stall for 15 s; `tests/sim/test_bad_machine.py` has such runs"
AFTER_A_SNAPSHOT: Final = "it needs a restored disk; `tests/sim/checkers/test_restored.py` has such runs"
WITH_A_BUCKET: Final = "only the workload `tiering` has a bucket"
ONLY_FOLLOWERS: Final = "only a follower cuts off durable records, and this coverage is that of single nodes"
BY_OPERATOR: Final = "only the workload `operator` does that"
IN_PORTIONS: Final = "only the workload `portions` has more partitions than one decision may change"
RARE: Final = (AFTER_DAMAGE, AFTER_A_SNAPSHOT, WITH_A_BUCKET, BY_OPERATOR, IN_PORTIONS)
"""The reasons that also excuse the branches of an action."""

UNSEEN: Final[dict[str, dict[str, str]]] = {
    "LogStorage": {
        "AdvanceStart": "a part of DeleteRecords and Retention",
        "Forget": "a part of CleanShutdown, Kill and PowerCut",
        "RecordCut": "the journal's entries are not read: the files are cut in the step that follows",
        "Certify": "the journal's entries are not read",
        "Rot": "a walk begins again at damaged files",
        "Quarantine": "every quarantine is explained by FindDamage",
        "FindDamage": AFTER_DAMAGE,
        "DiskError": "the node halts in the same step",
        "CutFiles": ONLY_FOLLOWERS,
        'phase = "closing" /\\ e = leaderEpoch)': "the disk is full just while the node stops: too rare to wait for",
        "o >= written": "the same",
        "cutting' = o": ONLY_FOLLOWERS,
    },
    "IdempotentProducer": {
        "Expire": "a producer is silent for a day first",
        "Reread": "a leader alone cuts off what it can take back; that a crash meets deleted files is too rare",
        "[m |-> m, offset |-> o] \\in answers": "the log still has the batch, which is asked first",
    },
    "KRaft": {
        "Becomes": "a part of the actions that change a role",
        "Shorten": "damage to the newest metadata meets a crash: too rare to wait for",
        "vote[c].epoch > vote[v].epoch": "a voter that learns of a higher epoch moves to it first, and votes then",
        'Becomes(v, "unattached", vote[v])': "a disk is full just while its node asks for votes: too rare to wait for",
        'Becomes(v, "resigned", vote[v])': "a disk is full just when its node begins to lead: too rare to wait for",
    },
    "RestoredVoter": {"n = end[leader]": "a truncation is judged by the other modules of the quorum"},
    "GroupClassic": {
        "Write": "a part of the actions that write a record",
        "Remove": "a part of Leave, SessionTimeout and SyncTimeout",
        "Restore": "a part of Load and Refused",
        "Restore(Fold(base, left).group)": "the disk is full just when a group is deleted: too rare to wait for",
        "Drop": "a group loses its last record: too rare to wait for",
        "DropLate": "all members are late at once, and one of them is static: too rare to wait for",
        "FetchOffset": "reading is not labelled",
        "ReceiveRead": "what was read is judged by `sim/checkers/owners.py`",
    },
    "Controller": {
        "Write": "a part of all decisions",
        "Decide": "a part of all decisions but Reassign",
        "Decide([Draft EXCEPT !.reg[b] = e, !.leaving = @ \\ {b}])": "a planted bug",
        "GiveUp": AFTER_DAMAGE,
        **dict.fromkeys(("ElectUnclean", "RecoverQuorum", "Reconcile"), BY_OPERATOR),
        "GiveWay": AFTER_A_SNAPSHOT,
        "short # {}": AFTER_A_SNAPSHOT,
        "Depose": AFTER_A_STALL,
        **dict.fromkeys(("Withdraw", "Admit"), IN_PORTIONS),
        "Release": WITH_A_BUCKET,
        "Reelect": BY_OPERATOR,
        "Ease": "only the workload `insync` lowers min.insync.replicas",
        "Unclean \\/ isr # {}": "simulated clusters have unclean elections switched off",
    },
    "Elr": {
        "Settle": "a part of all decisions",
        "Ends": "a part of Stop, Kill and Crash",
        'r \\notin ctl.elr \\/ Bug = "stale"': "a part of Mend",
        **dict.fromkeys(("Rot", "GiveUp"), AFTER_DAMAGE),
        **dict.fromkeys(("ElectUnclean", "Reconcile"), BY_OPERATOR),
        "GiveWay": AFTER_A_SNAPSHOT,
        "Depose": AFTER_A_STALL,
        "ConfirmSync": "it is judged by `sim/checkers/lag.py`",
        "Mend": "it is judged as Recopy of PartitionReplication",
        **dict.fromkeys(("Learn", "Produce", "Flush", "Copy", "Commit"), "logs are tied to PartitionReplication"),
        "pos[l][f] # has[l] \\/ has[f] # has[l]": "a part of Copy",
        "has[f] # has[l]": "a part of Copy",
        'Cardinality(seen[l].isr) >= Enough(seen[l], Replicas) \\/ Bug = "R20"': "a part of Commit",
    },
    "PartitionReplication": {
        **dict.fromkeys(
            ("Fence", "Unfence", "Elect", "Settle", "Register", "AlterPartition", "ElectUnclean", "RecoverQuorum"),
            "the controller's own steps are judged as those of the modules Controller and Elr",
        ),
        "UNCHANGED <<ctl, reserve, fenced, count>>": "a planted bug",
        "fenced' = fenced \\union {r}": "a part of Register",
        "log' = [log EXCEPT ![r] = Cut(@, hw[r])] /\\ disk' = [disk EXCEPT ![r] = Min2(@, hw[r])]": "a planted bug",
        "hw' = [hw EXCEPT ![f] = Min2(hw[l], Len(log[f]))] /\\ UNCHANGED <<log, disk>>": "a planted bug",
        **dict.fromkeys(("Damage", "ReportDamage", "Recopy", "Shorten"), AFTER_DAMAGE),
        **dict.fromkeys(("SkipUploaded", "TrustUploaded", "AwaitBucket"), WITH_A_BUCKET),
        "Stops": "a part of the crashes and the faults of disks",
        "Counts": "a part of Fetch and FetchLate",
        **dict.fromkeys(("Delay", "FetchLate"), "a late fetch is taken as Fetch, with its sender as it then was"),
        "Differs(f, l, o) \\/ \\E n \\in o + 1 .. Len(log[f]) : Differs(f, l, n) /\\ o = RoundEnd(Cut(log[f], n), l)": (
            "a truncation takes several rounds, which is rare; `tests/sim/checkers/test_replica_steps.py` has one"
        ),
        "Doubt": "a follower gets another role while records that it knows to be committed are not written: too rare",
    },
    "KRaftReconfig": {
        "RecoverQuorum": BY_OPERATOR,
        "Enter": "a part of all that change the epoch",
        "Follow": "a part of Fetch and Diverge",
        "~IsCut(committed, log[r])": "a snapshot replaces a log with the first record of a deposed leader: too rare",
        "Change": "a part of Add, Remove and Update",
        "Undo": "the metadata log may use the reserve of a full disk: too rare to wait for",
        "epoch[v] < epoch[c] \\/ (epoch[v] = epoch[c] /\\ voted[v] = None)": "the epoch is stored before the vote",
        "lost' = lost ELSE lost' = lost \\union {r}": "a planted bug",
        "f \\notin leads \\/ epoch[f] < epoch[l]": "always true",
        "epoch[f] < epoch[l]": "a leader hears of it first",
    },
    "TxnCoordinator": {
        "Write": "a part of the actions that write a record",
    },
    "TxnPartition": {"Write": "a part of the actions that append a batch"},
    "TxnOffsets": {
        "Write": "a part of the actions that write a record",
        "FetchStable": "what was read is judged by `sim/checkers/atomicity.py`",
        '\\A x \\in Unstable \\union UnstableIn(base) : x.part # q) \\/ Bug = "T14"': "a part of FetchStable",
        "CommitOffset": "copiers commit only in transactions, and their offsets do not expire",
    },
    "KRaftSnapshot": {
        "n = Agreed(f, l) \\/ (n < Agreed(f, l) /\\ Cut(log[f], n + 1) # Cut(log[l], n + 1))": "Diverge says it",
        "n < Agreed(f, l) /\\ Cut(log[f], n + 1) # Cut(log[l], n + 1))": "a batch lies across that place: too rare",
        "RecoverQuorum": BY_OPERATOR,
        "Hears": "a part of what a follower does",
        "Undo": "the metadata log may use the reserve of a full disk: too rare to wait for",
    },
}


class ModuleCoverage(NamedTuple):
    """This class holds the coverage of one module."""

    module: str
    fired: tuple[str, ...]
    """The expected actions and branches that were taken."""
    never: tuple[str, ...]
    """The expected actions and branches that were never taken."""

    def __str__(self) -> str:
        count = len(self.fired) + len(self.never)
        text = f"{self.module}: {100 * len(self.fired) // count} % of {count} actions and branches"
        return f"{text}; never: {', '.join(self.never)}" if self.never else text


def tied(nodes: int = 1) -> tuple[Spec, ...]:
    """Return the specifications that runs with this number of nodes must cover. Those of a single node are also
    compared in a cluster."""
    if nodes == 1:
        is_sync = True  # By position, as all callers pass it, so that the cache returns the same module.
        return logs.module(is_sync), producers.module(), groups.module()
    brokers = frozenset(range(1, nodes + 1))
    settings = ElectionSettings(MIN_ISR, unclean=False, synced=True)
    return (
        partitions.module(brokers, sync=True, min_isr=MIN_ISR),
        controllers.module(brokers, settings),
        eligible.module(brokers, settings),
        kraft.module(brokers),
        restored_voter.module(brokers),
        reconfig.module(frozenset(), frozenset()),
        snapshots.module(frozenset()),
    )


def of_transactions() -> tuple[Spec, ...]:
    """Return the TLA+ specifications against which only runs with the workload `transactions` are checked."""
    return txn_ids.module(1), *map(txn_leaders.module, txn_leaders.CONSTANTS)


def expected(spec: Spec) -> tuple[str, ...]:
    """Return the actions of a specification that simulated runs, taken together, must reach, in the order of `Next`.
    Left out are those listed in `UNSEEN`, and the helpers named `Next...`, which only try arguments for other
    actions."""
    unseen = UNSEEN[spec.modules.root.name]
    names = [action.definition.name for action in spec.actions()]
    return tuple([name for name in names if not name.startswith("Next") and name not in unseen])


def branches(spec: Spec) -> tuple[str, ...]:
    """Return the branches (disjuncts and arms of IF) that simulated runs, taken together, must pass in the actions that
    `expected` returns."""
    for name in expected(spec):
        spec.steps.generator(spec.operator(name))
    unseen = UNSEEN[spec.modules.root.name]
    # Otherwise the result would depend on whether an earlier run of this process has compiled one of these actions.
    definitions = [action.definition for action in spec.actions()]
    source_ranges = [action.at for action in definitions if unseen.get(action.name) not in RARE]
    inside = [
        mark for mark, _ in spec.coverage() if any(at.line <= mark.at.line <= at.end_line for at in source_ranges)
    ]
    names = [branch(spec, mark) for mark in inside if not mark.is_action]
    return tuple([name for name in dict.fromkeys(names) if name not in unseen])


def shares(tallies: Mapping[str, int], nodes: int = 1) -> list[ModuleCoverage]:
    """Returns the coverage of each module. `tallies` may be the sum over many runs with this number of nodes."""
    coverage = []
    for spec in (*tied(nodes), *(of_transactions() if tallies.get("spec TxnPartition.Load") else ())):
        name = spec.modules.root.name
        wanted = expected(spec) + branches(spec)
        fired = tuple([point for point in wanted if tallies.get(f"spec {name}.{point}")])
        coverage.append(ModuleCoverage(name, fired, tuple([point for point in wanted if point not in fired])))
    return coverage
