"""These walkthroughs check the hard cases of `odradek log repair --from`, with up to two other replicas.

Each case is one row of a table, in the notation that `RepairCase` explains. Its strings have one character for each
batch, and give the leader epochs of the log, the damage, the logs of the other replicas, and the repaired log.
"""

from collections.abc import Sequence
from contextlib import suppress
from itertools import count
from typing import Final

from odradek.core.errors import Unusable
from odradek.core.offline.other_replicas import OtherReplica
from odradek.core.offline.repair import Repair, RepairChoice
from odradek.core.types import NodeId
from odradek.sim.operating.files import SimulatedFiles
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.storage.cluster import Ending, StorageCluster
from odradek.sim.walkthroughs.storage.compacting import await_compaction
from odradek.sim.walkthroughs.storage.crash_points import copy_of, cut_power, survey_after_reboot
from odradek.sim.walkthroughs.storage.model import new_logs
from odradek.sim.walkthroughs.storage.repair_cases import EPOCHS, SEGMENT_BATCHES, CaseLog, RepairCase
from odradek.sim.walkthroughs.storage.repair_command import RepairedFiles, execute_repair, rows_of
from odradek.sim.walkthroughs.tiering.client import TASK_INTERVAL, UPLOAD_INTERVAL
from odradek.sim.world.bucket import SimulatedBucket
from odradek.sim.world.disk import Disk

DAMAGE_INSIDE: Final = (
    RepairCase("two replicas complete each other", "aaaaa", "..00.", ("aa0aa", "aaa0a"), "..32."),
    RepairCase("one replica has diverged", "abb", ".0.", ("aaa", "ab"), ".3."),
    RepairCase("both replicas have diverged", "acc", ".0.", ("aa", "ab"), ".C."),
    RepairCase("a later epoch confirms earlier ones", "aabc", ".00.", ("aabc",), ".22."),
    RepairCase("the content confirms a batch", "aaab", ".0s.", ("aaa",), ".22."),
    RepairCase("one replica confirms the other", "aaab", ".00.", ("aa", "a0ab"), ".23."),
    RepairCase("a replica is confirmed only in part", "aabc", "000.", ("aaa", "00bc"), "BB3."),
    RepairCase("a shared epoch ends earlier", "aabc", ".00.", ("aaa", "aa0c"), ".3C."),
    RepairCase("a gap between copies", "aaaa", "000.", ("a0aa",), "2a2."),
    RepairCase("a replica with a damaged epoch", "aaa", ".0.", ("a!a",), ".2."),
    RepairCase("two separate ranges", "aaaaa", ".0.0.", ("aaaaa",), ".2.2."),
    RepairCase("stray bytes between batches", "ccc", "+..", ("cccc",), "...2"),
    RepairCase("deleted records", "aaaa", "r.r.", ("aaaa",), "2.2.", start=2),
    RepairCase("other segments", "aaaaaaa", "..0---.", ("aaaaaaa",), "..2222.", other_segment_batches=2),
)
DAMAGE_AT_THE_END: Final = (
    RepairCase("the current epoch confirms the end", "acc", ".00", ("acc", "a"), ".22"),
    RepairCase("a replica that diverged long ago", "bbc", "..0", ("aaa", "bbc"), "..3"),
    RepairCase("a durable end is not replaced", "ab", ".0", ("aaa",), ".C"),
    RepairCase("the damaged log has diverged", "aaa", "..0", ("acc",), "..a"),
    RepairCase("nothing is left", "cc", "--", ("ccc",), "222"),
    RepairCase("nothing is left after the start", "aaacc", "...00", ("aaacc",), "...22", start=6),
    RepairCase("a recognized end is continued", "aa", ".r", ("aaab",), ".222"),
    RepairCase("a lost end is not continued", "aa", ".0", ("a0a",), ".a"),
    RepairCase("a torn end is replaced", "cC", "r0", ("cc",), "22"),
    RepairCase("a torn end of an earlier epoch", "aaA", ".r0", ("aaa",), ".22"),
    RepairCase("a torn end is replaced in part", "cCC", "r00", ("cc",), "22", has_estimated_end=True),
    RepairCase("a torn end is continued", "cC", "r0", ("c" * 20,), "2" * 20),
    RepairCase("a torn end after a gap", "cCC", "r00", ("c0c",), "2c2", has_estimated_end=True),
    RepairCase("a torn end was compacted", "ccC", "r.0", ("cct",), "2.2", has_estimated_end=True),
)
CONTINUATIONS: Final = (
    RepairCase("the longest replica", "aa", "r.", ("aaa", "aaaabbcc"), "2.333333"),
    RepairCase("the latest epoch", "aa", "r.", ("aaaaa", "aab"), "2.3"),
    RepairCase("a longer replica has diverged", "ab", "r.", ("accc", "abb"), "2.3"),
    RepairCase("up to a gap", "aa", "r.", ("aaa0a",), "2.2"),
    RepairCase("up to an unknown epoch", "aa", "r.", ("aaa!a",), "2.2"),
    RepairCase("up to a lower epoch", "aa", "r.", ("aabab",), "2.2"),
    RepairCase("up to a compacted batch", "aa", "r.", ("aaata",), "2.2"),
)
COMPACTED_ELSEWHERE: Final = (
    RepairCase("thinned and emptied batches", "cccc", "000.", ("teTc",), "2cc."),
    RepairCase("an emptied batch was no marker", "cccc", ".0..", ("cecc",), ".c..", "T.M."),
    RepairCase("an expired marker", "cccc", ".00.", ("ceEc",), ".cx.", "T.M."),
    RepairCase("a marker before an emptied batch", "cccc", ".00.", ("c0ec",), ".xc.", "TM.."),
)
COMPACTED_HERE: Final = (
    RepairCase("only a recognized batch", "ccccc", ".r0..", ("ccccc",), ".2c..", "=...."),
    RepairCase("only the marker", "ccccc", ".00..", ("ccccc",), ".c2..", "T=M.."),
    RepairCase("a deleted key", "cccccccc", "---.....", ("ccc",), "aaa.....", ".K..D..."),
)
LOST_BUT_UPLOADED: Final = RepairCase("uploaded", "aaabbbc", "...000.", ("aaaaaa",), "...BBB.")
"""The bucket has the first two segments. The log continues them only if their last offset keeps its epoch."""
LOST_AFTER_THE_UPLOADS: Final = RepairCase("not uploaded", "aaabbbcc", "r.....0.", ("aaabbbb",), "2.....C.")


def repair_confirms_its_copies(sandbox: Sandbox) -> None:
    """A repair copies each lost batch that some replica is known to share with the log, and no other. Offsets with
    unconfirmed batches get a leader epoch at which their replicas diverge."""
    cluster = StorageCluster(sandbox)
    logs = _new_case_logs(cluster, "events", DAMAGE_INSIDE)
    _write_in_all_epochs(cluster, logs)
    _repair_and_check(cluster, logs)


def repair_continues_the_log(sandbox: Sandbox) -> None:
    """A durable end is replaced only by confirmed batches. Beyond it, the replica that an election would choose
    continues the log, for as long as its batches are intact and complete."""
    cluster = StorageCluster(sandbox)
    logs = _new_case_logs(cluster, "events", DAMAGE_AT_THE_END + CONTINUATIONS)
    _write_in_all_epochs(cluster, logs)
    _repair_and_check(cluster, logs)


def repair_respects_compaction(sandbox: Sandbox) -> None:
    """A repair brings back no record that compaction may have removed, and takes no expired marker for proof that a
    transaction was still open. It warns of losses in a compacted topic."""
    cluster = StorageCluster(sandbox)
    compacted = _new_case_logs(cluster, "table", COMPACTED_HERE)
    logs = compacted + _new_case_logs(cluster, "events", COMPACTED_ELSEWHERE)
    _write_in_all_epochs(cluster, logs)
    settings = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, "delete.retention.ms": 0}
    cluster.client.configure("table", settings)
    await_compaction(cluster)
    repair = _repair_and_check(cluster, logs)
    for case_log in logs:
        notes = ["is compacted" in text for (text,) in rows_of(repair, case_log.log, "note", "text")]
        sandbox.expect(f"the notes on {case_log.log.label}", notes, [True] if case_log in compacted else [])


def repair_continues_the_bucket(sandbox: Sandbox) -> None:
    """A repaired log still continues its records in the bucket. The repair says if the bucket has lost offsets, and the
    node serves them again after local retention."""
    settings = {TASK_INTERVAL: 500, UPLOAD_INTERVAL: -1}
    cluster = StorageCluster(sandbox, settings, bucket=SimulatedBucket(sandbox.world))
    logs = _new_case_logs(cluster, "events", (LOST_BUT_UPLOADED, LOST_AFTER_THE_UPLOADS))
    _write_in_all_epochs(cluster, logs)
    uploaded = logs[0].log
    uploaded.configure({"remote.storage.enable": "true"})
    sandbox.eventually("the ends of the uploads", lambda: [tier.end for tier in cluster.image.tiers.values()], [12, 12])
    repair = _repair_and_check(cluster, logs)
    notes = [(row["partition"], row["text"].partition(":")[0]) for row in repair.rows if row["kind"] == "note"]
    sandbox.expect("the notes of the repair", notes, [(uploaded.index, "the bucket has the offsets before 12")])
    uploaded.configure({"local.retention.bytes": 1})
    sandbox.eventually("the number of local segments", lambda: len(uploaded.files()), 1)
    sandbox.expect("the records after local retention", cluster.client.read(uploaded.partition), uploaded.records)


def interrupted_repair_copies_the_same(sandbox: Sandbox) -> None:
    """If a repair with `--from` loses power after any of its writes, running it again gives the promised log."""
    cluster = StorageCluster(sandbox)
    cases = [sandbox.rng.choice(table) for table in (DAMAGE_INSIDE, DAMAGE_AT_THE_END + CONTINUATIONS)]
    logs = _new_case_logs(cluster, "events", cases)
    _write_in_all_epochs(cluster, logs)
    choice = _stop_and_damage(cluster, logs)
    for changes in count():
        disk = copy_of(cluster.host.disk)
        with suppress(OSError, Unusable):
            Repair(survey_after_reboot(cluster, disk), choice).apply(RepairedFiles(disk, changes))
            break
        cut_power(disk)
        again = Repair(survey_after_reboot(cluster, disk), choice)
        if again.patches:
            again.apply(RepairedFiles(disk))
        for case_log in logs:
            case_log.check_files(disk)
    execute_repair(cluster, choice)
    cluster.start()


def _new_case_logs(cluster: StorageCluster, topic: str, cases: Sequence[RepairCase]) -> list[CaseLog]:
    logs = new_logs(cluster, topic, len(cases), SEGMENT_BATCHES)
    return [CaseLog(log, case) for log, case in zip(logs, cases, strict=True)]


def _write_in_all_epochs(cluster: StorageCluster, logs: list[CaseLog]) -> None:
    for epoch in EPOCHS:
        if epoch != EPOCHS[0]:
            cluster.cycle(Ending.POWER_CUT)
        for case_log in logs:
            case_log.write(epoch)


def _stop_and_damage(cluster: StorageCluster, logs: list[CaseLog]) -> RepairChoice:
    """Stop the node, damage its logs, and return the options that name the files of node 2 and node 3."""
    cluster.rest()
    cluster.end(Ending.KILL)
    disks = [Disk(cluster.sandbox.rng, cluster.host.disk.sector) for _ in range(2)]
    for case_log in logs:
        case_log.copy_replicas(disks)
        case_log.damage()
    replicas = [OtherReplica(NodeId(node), SimulatedFiles(disk)) for node, disk in enumerate(disks, 2)]
    return RepairChoice(replicas=tuple(replicas))


def _repair_and_check(cluster: StorageCluster, logs: list[CaseLog]) -> Repair:
    """Damage and repair the logs. Check the command's output, the files, and what the node serves afterwards."""
    repair = execute_repair(cluster, _stop_and_damage(cluster, logs))
    for case_log in logs:
        case_log.check_rows(repair)
        case_log.check_files(cluster.host.disk)
    cluster.start()
    for case_log in logs:
        case_log.check_served()
    return repair
