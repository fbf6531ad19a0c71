"""This walkthrough disturbs a follower while it reads its producers again from its segments, after a truncation.

Node 1 leads each log at first, and stops with an uncommitted batch. When it returns as the follower of node 2, it has
no memory of the producers' earlier states, so the truncation makes it read the whole log.
"""

from typing import Final

from odradek.core.effects import Read
from odradek.core.records.batch import HEADER_BYTES
from odradek.core.wire.placement import ElectLeadersRequest
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.storage.cluster import Ending, StorageCluster
from odradek.sim.walkthroughs.storage.damage import UNREADABLE, change_batch, flipped, inflict
from odradek.sim.walkthroughs.storage.devices import Calls
from odradek.sim.walkthroughs.storage.model import BATCH_BYTES, LogModel
from odradek.sim.walkthroughs.storage.replicas import FIRST_PRODUCER, SETTINGS, new_replicated_logs

LIMITS: Final = {"producer_undos": 0, "recovery_read_bytes": BATCH_BYTES + HEADER_BYTES + 4}
"""The first read of a log ends inside the record of its abort marker."""
OUTCOME_AT: Final = 69
"""The position of the byte in which a commit marker differs from an abort marker."""
SLOW_READ_MS: Final = 3000


def producers_are_read_again(sandbox: Sandbox) -> None:
    """A follower that meets damage while it reads its producers copies the log again, and never believes a damaged
    marker. A shutdown during the reading loses neither a producer nor an aborted transaction."""
    cluster = StorageCluster(sandbox, SETTINGS, nodes=3)
    logs = new_replicated_logs(cluster, "events", 5, 1, 2)
    _, slow, marked, unreadable, garbled = logs
    for log in logs:
        _write_aborted_transaction(log)
    _diverge(cluster, logs)
    change_batch(marked, marked.batches[1], flipped(marked.batches[1].data, OUTCOME_AT))
    inflict(unreadable, unreadable.batches[0], UNREADABLE)
    inflict(garbled, garbled.batches[0], "a negative length")

    cluster.reconfigure({}, "w1", LIMITS)
    with cluster.device.delaying(Calls(Read, slow.file_at(0)), SLOW_READ_MS):
        cluster.host.start()
        sandbox.sleep(SLOW_READ_MS // 2)
    damaged = [marked.folder, unreadable.folder, garbled.folder]
    sandbox.expect("the quarantined logs", cluster.newly_quarantined(), damaged)
    cluster.end(Ending.SHUTDOWN)
    sandbox.require(cluster.files("clean"), "a shutdown during the reading is not clean")
    cluster.start()
    cluster.client.change(ElectLeadersRequest(election_type=0, topic_partitions=None))
    for log in logs:
        sandbox.expect(f"the leader of {log.label}", cluster.leader(log.partition), "w1")
        log.check()
        committed = cluster.client.read(log.partition, committed=True)
        sandbox.expect(f"the committed records of {log.label}", committed, log.records[2:])


def _write_aborted_transaction(log: LogModel) -> None:
    """Abort the first two records, and let an idempotent producer write into the second segment."""
    writer = log.new_transactional_producer()
    log.append(log.new_batch(**log.next_of(writer)))
    log.end_transaction(writer, commit=False)
    for _ in range(2):
        log.append(log.new_batch(**log.next_of(FIRST_PRODUCER)))


def _diverge(cluster: StorageCluster, logs: list[LogModel]) -> None:
    """Stop node 1 with one more batch in each log, and let node 2 write another batch at its offsets."""
    uncommitted = [log.placed(log.new_batch(**log.next_of(FIRST_PRODUCER)), log.end) for log in logs]
    cluster.end(Ending.SHUTDOWN)
    cluster.settle()
    for log, batch in zip(logs, uncommitted, strict=True):
        damaged_disk(cluster.host).append(log.file_of(log.segments[-1]), batch)
        log.append()
