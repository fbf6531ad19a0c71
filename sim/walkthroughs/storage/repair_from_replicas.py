"""This walkthrough checks `odradek log repair --from`, which copies lost batches from a replica that is out of sync.

Node 1 leads every partition, and gets the damage. Node 2 has the other replica. It stops after it has copied the first
`SHARED_BATCHES` batches of each log, and follows the repaired logs at the end.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from odradek.core.offline.repair import Repair, RepairChoice
from odradek.core.records.batch import place
from odradek.sim.operating.files import replicas_on
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.storage.cluster import Ending, StorageCluster
from odradek.sim.walkthroughs.storage.damage import BROKEN_BATCHES, CUTS, MISSING, inflict
from odradek.sim.walkthroughs.storage.model import LogModel
from odradek.sim.walkthroughs.storage.repair_command import (
    execute_repair,
    expect_reported_loss,
    expect_survivors,
    plan_repair,
    rows_of,
)
from odradek.sim.walkthroughs.storage.replicas import SETTINGS, new_replicated_logs

SHARED_BATCHES: Final = 7
"""A segment has three batches, so the other replica has two whole segments and one more batch."""
OTHER_HOST: Final = "w2"


class Expected(NamedTuple):
    """The offsets that the repair of one log must report in its rows of each kind."""

    copied: Sequence[int] = ()
    lost: Sequence[int] = ()
    unconfirmed: Sequence[int] = ()


def repair_copies_from_replicas(sandbox: Sandbox) -> None:
    """A repair copies the lost batches that another replica has, but none that a later leader has replaced. It does
    not choose a transaction's outcome while that replica may know it. Afterwards both replicas have the same bytes."""
    cluster = StorageCluster(sandbox, SETTINGS, nodes=3)
    cases = (_damage_shared_batches, _lose_two_segments, _damage_across_the_end, _damage_beside_a_replaced_batch)
    logs = new_replicated_logs(cluster, "events", len(cases), 1, 2)
    [transactional] = new_replicated_logs(cluster, "orders", 1, 1, 2)
    writer = transactional.new_transactional_producer()
    transactional.append(transactional.new_batch(**transactional.next_of(writer)))
    transactional.end_transaction(writer, commit=True)
    sandbox.sleep(500)  # A new coordinator would write the marker again unless the transaction is stored as complete.
    for log in (*logs, transactional):
        log.fill(SHARED_BATCHES)
    _continue_alone(cluster, logs)

    expected = {log: case(log) for log, case in zip(logs, cases, strict=True)}
    expected[transactional] = _lose_the_marker(transactional)
    repair = execute_repair(cluster, RepairChoice(replicas=replicas_on([cluster.hosts[OTHER_HOST]])))
    cluster.start()
    for log, offsets in expected.items():
        _check_repaired(repair, log, offsets)
    committed = cluster.client.read(transactional.partition, committed=True)
    sandbox.expect("the committed records after a marker was copied", committed, transactional.records)


def _continue_alone(cluster: StorageCluster, logs: list[LogModel]) -> None:
    """Stop node 2, let node 1 append two batches to each log in a later leader epoch, and stop that node too."""
    cluster.stop(OTHER_HOST)
    cluster.end(Ending.KILL)
    cluster.host.start()
    cluster.settle()
    for log in logs:
        log.fill(2)
    cluster.rest()
    cluster.end(Ending.KILL)


def _damage_shared_batches(log: LogModel) -> Expected:
    """The intact batch after the damage has the same leader epoch, which confirms the other replica's batches."""
    rng = log.sandbox.rng
    batch = log.batches[rng.randrange(SHARED_BATCHES - 1)]
    return Expected(copied=inflict(log, batch, rng.choice((*BROKEN_BATCHES, *CUTS))))


def _lose_two_segments(log: LogModel) -> Expected:
    return Expected(copied=[offset for segment in log.segments[:2] for offset in inflict(log, segment[0], MISSING)])


def _damage_across_the_end(log: LogModel) -> Expected:
    """Only the damaged bytes confirm the last shared batch. The other replica lacks the batch after it."""
    copied = inflict(log, log.batches[SHARED_BATCHES - 1], "a changed record")
    return Expected(copied=copied, lost=inflict(log, log.batches[SHARED_BATCHES], "zeros"))


def _damage_beside_a_replaced_batch(log: LogModel) -> Expected:
    """At the damaged offsets, the other replica has an uncommitted batch of the earlier leader epoch."""
    last_shared = log.batches[SHARED_BATCHES - 1].header
    uncommitted = bytearray(log.new_batch())
    place(uncommitted, last_shared.next_offset, last_shared.leader_epoch)
    damaged_disk(log.cluster.hosts[OTHER_HOST]).append(log.file_at(last_shared.base_offset), bytes(uncommitted))
    lost = inflict(log, log.batches[SHARED_BATCHES], log.sandbox.rng.choice(list(BROKEN_BATCHES)))
    return Expected(lost=lost, unconfirmed=lost)


def _lose_the_marker(log: LogModel) -> Expected:
    """Without the other replica's files, the repair chooses an outcome only if the operator names the topic."""
    expect = log.sandbox.expect
    copied = inflict(log, log.batches[1], "zeros")
    plan = plan_repair(log.cluster)
    expect("the logs that are refused without --from", (plan.refused, log.folder in plan.patches), (1, False))
    forced = plan_repair(log.cluster, RepairChoice(log.topic))
    expect("the outcome that a forced repair chooses", rows_of(forced, log, "in_doubt", "outcome"), [("abort",)])
    warnings = [
        text for (text,) in rows_of(forced, log, "note", "text") if "nodes [2] may have another outcome" in text
    ]
    expect("the number of warnings about that outcome", len(warnings), 1)
    return Expected(copied=copied)


def _check_repaired(repair: Repair, log: LogModel, expected: Expected) -> None:
    expect = log.sandbox.expect
    for kind, offsets in (("copied", expected.copied), ("unconfirmed", expected.unconfirmed)):
        rows = rows_of(repair, log, kind, "first_offset", "last_offset")
        expect(f"the {kind} offsets of {log.label}", rows, [(offsets[0], offsets[-1])] if offsets else [])
    expect(f"the notes on {log.label}", rows_of(repair, log, "note", "text"), [])
    expect_reported_loss(repair, log, expected.lost)
    expect_survivors(log, expected.lost)
    if not expected.lost:
        log.check_files()
    disk = log.cluster.hosts[OTHER_HOST].disk
    segments = [(file, size) for file, size in disk.listing() if file.startswith(log.folder) and file.endswith(".log")]
    other_content = b"".join(disk.read(file, 0, size) or b"" for file, size in segments)
    log.sandbox.require(other_content == b"".join(log.files().values()), f"the replicas of {log.label} differ")
