"""This walkthrough checks reads that are in flight, or have left out batches, when damage is found in their log."""

from typing import Final

from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.effects import Read
from odradek.core.errors import ErrorCode
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.storage.cluster import Ending, StorageCluster
from odradek.sim.walkthroughs.storage.compacting import await_compaction, stored_batches
from odradek.sim.walkthroughs.storage.damage import change_batch, flipped, inflict
from odradek.sim.walkthroughs.storage.devices import Calls
from odradek.sim.walkthroughs.storage.model import LogModel, new_log, new_logs

REFUSALS: Final = (ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.NOT_LEADER_OR_FOLLOWER)
SLOW_READ_MS: Final = 100


def quarantine_ends_all_reads(sandbox: Sandbox) -> None:
    """A quarantined log serves nothing, not even to a request whose own read succeeds later. Damage is also found in a
    compacted segment, and by a scrub that has to search for the log start."""
    cluster = StorageCluster(sandbox, {"log.index.interval.bytes": 0})
    fetched, searched = new_logs(cluster, "events", 2)
    compacted, thinned = new_logs(cluster, "table", 2)
    trimmed = new_log(cluster, "trimmed")
    for log in (fetched, searched, compacted, thinned, trimmed):
        log.fill(2, key=b"key")
        log.fill(5)
    compacted.configure({"cleanup.policy": "compact"})
    trimmed.delete_before(3)
    await_compaction(cluster)
    cluster.cycle(Ending.SHUTDOWN)
    for log in (fetched, searched, compacted):
        _quarantine_during_a_read(log, by_time=log is searched)
    batch = next(batch for batch in stored_batches(thinned) if batch.header.count)
    change_batch(thinned, batch, flipped(batch.data, -3))
    _find_damage(thinned, 0)
    _scrub_from_inside_a_segment(trimmed)


def _find_damage(log: LogModel, offset: int) -> None:
    result = log.fetch(offset)
    log.sandbox.require(result.error_code in REFUSALS and not result.records, f"{log.label} serves damaged records")
    log.sandbox.expect("the quarantined logs", log.cluster.newly_quarantined(), [log.folder])


def _quarantine_during_a_read(log: LogModel, by_time: bool) -> None:
    """While one client waits for the first segment, another one finds damage in the last."""
    cluster = log.cluster
    file = next(iter(log.files()))
    waiting = cluster.client
    cluster.device.history.clear()
    with cluster.device.delaying(Calls(Read, file), SLOW_READ_MS):
        if by_time:
            log.send_lookup(log.records[3].timestamp)
        else:
            log.send_fetch(0)
        log.sandbox.require(log.sandbox.run_until(lambda: cluster.device.calls(Read, file)), f"{file} is not read")
    cluster.client = SandboxClient(cluster)
    _find_damage(log, inflict(log, log.batches[-1], "a changed record").start)
    response = waiting.receive()
    waiting.close()
    error = (response.topics if by_time else response.responses)[0].partitions[0].error_code
    log.sandbox.require(error in REFUSALS, f"a waiting read of {log.label} gets the error code {error}")


def _scrub_from_inside_a_segment(log: LogModel) -> None:
    """The scrub must check the batch in which the log starts."""
    cluster = log.cluster
    inflict(log, log.batches[1], "a changed record")
    cluster.client.configure("1", {"log.scrub.interval.ms": 1000}, BROKER_RESOURCE)
    log.sandbox.eventually("the logs that the scrub quarantines", cluster.newly_quarantined, [log.folder])
    cluster.client.configure("1", {"log.scrub.interval.ms": 0}, BROKER_RESOURCE)
