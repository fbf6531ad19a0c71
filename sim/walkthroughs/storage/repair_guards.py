"""This walkthrough checks the warnings of `odradek log repair`, and that it stops if files change while it runs."""

from collections.abc import Iterable

from odradek.core.errors import Unusable
from odradek.core.limits import MIB
from odradek.core.offline.other_replicas import OtherReplica
from odradek.core.offline.repair import Repair, RepairChoice
from odradek.core.records.batch import CONTROL_BIT
from odradek.core.records.build import Record, build
from odradek.core.types import Buffer, FileName, NodeId
from odradek.sim.operating.files import SimulatedFiles
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.storage.cluster import Ending, StorageCluster
from odradek.sim.walkthroughs.storage.compacting import stored_batches
from odradek.sim.walkthroughs.storage.crash_points import copy_of, survey_after_reboot
from odradek.sim.walkthroughs.storage.damage import change_batch, flipped, inflict, with_header
from odradek.sim.walkthroughs.storage.model import LogModel, new_log
from odradek.sim.walkthroughs.storage.repair_command import RepairedFiles, execute_repair, plan_repair, rows_of


class GarblingFiles(RepairedFiles):
    """The files on a disk that silently changes a bit near the end of each segment that is written."""

    def replace(self, file: FileName, chunks: Iterable[Buffer]) -> None:
        content = b"".join(chunks)
        super().replace(file, [flipped(content, -3) if file.endswith(".log") else content])


def repair_warns_and_stops(sandbox: Sandbox) -> None:
    """A repair says what a loss in `__consumer_offsets` means, and recognizes a marker that has lost its flag. If the
    disk damages what the repair writes, or the other replica changes, it stops, and the log stays in quarantine."""
    cluster = StorageCluster(sandbox)
    events = new_log(cluster, "events", 100)
    orders = new_log(cluster, "orders")
    events.fill(3)
    writer = orders.new_transactional_producer()
    orders.append(orders.new_batch(**orders.next_of(writer)))
    orders.end_transaction(writer, commit=True)
    for offset in (1, 2):
        cluster.client.commit("readers", events.partition, offset)
    offsets = LogModel(cluster, GROUP_COORDINATOR, MIB)
    cluster.end(Ending.SHUTDOWN)
    intact = events.files()
    _stop_at_new_damage(events)
    cluster.rewrite(events.file_at(0), intact[events.file_at(0)])

    last_commit = stored_batches(offsets)[-1]
    change_batch(offsets, last_commit, flipped(last_commit.data, -3))
    marker = orders.batches[1]
    change_batch(orders, marker, with_header(marker.data, attributes=marker.header.attributes & ~CONTROL_BIT))
    repair = execute_repair(cluster)
    notes = ["groups may go back" in text for (text,) in rows_of(repair, offsets, "note", "text")]
    sandbox.expect("the notes on lost offsets of groups", notes, [True])
    sandbox.expect("the restored markers", rows_of(repair, orders, "restored", "outcome"), [("commit",)])
    cluster.start()
    sandbox.expect("the offset of the group", cluster.client.committed("readers", events.partition), 1)
    orders.check()


def _stop_at_new_damage(log: LogModel) -> None:
    """Damage the log, and let two repairs fail on copies of its disk."""
    cluster = log.cluster
    other_disk = copy_of(cluster.host.disk)
    # A repair keeps up to 1 MiB of a file in memory. After this batch, it must read the earlier ones again.
    other_disk.append(log.file_at(0), bytes(build([Record(log.end, 0, None, bytes(MIB))], base_offset=log.end)))
    inflict(log, log.batches[1], "a changed record")
    _expect_stop(log, plan_repair(cluster), GarblingFiles(copy_of(cluster.host.disk)), "is damaged again")

    replica = OtherReplica(NodeId(2), SimulatedFiles(other_disk))
    plan = plan_repair(cluster, RepairChoice(replicas=(replica,)))
    other_disk.truncate(log.file_at(0), 0)
    _expect_stop(log, plan, RepairedFiles(copy_of(cluster.host.disk)), "has changed during the repair")


def _expect_stop(log: LogModel, plan: Repair, files: RepairedFiles, reason: str) -> None:
    try:
        plan.apply(files)
    except Unusable as error:
        log.sandbox.require(reason in str(error), f"the error '{error}' does not say '{reason}'")
    else:
        log.sandbox.fail(f"a repair does not stop with '{reason}'")
    recovered = survey_after_reboot(log.cluster, files.disk).store.logs[log.folder]
    log.sandbox.require(recovered.quarantined, f"a log is served after its repair has stopped with '{reason}'")
