"""All background work ends within a bound that follows from its bytes."""

import attrs
import pytest

from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.canaries.omissions import with_workload
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.checkers.obligations import background
from odradek.sim.checkers.obligations.backlog import RULE, Backlog, Work
from odradek.sim.plans.plan import from_json, to_json
from odradek.sim.run import perform
from odradek.sim.workloads import backlog
from odradek.sim.workloads.table import extended
from odradek.sim.world import bucket_line


def work(key, busy_ms, position=0, end=10):
    return Work(key, key, "", busy_ms, position, end)


def deadlines(*looks):
    """Return the time that each piece may take after these looks, by its key and its goal."""
    found = Backlog()
    for look in looks:
        found.update(look)
    return {pending.key: pending.due_ms for pending in found.pending()}


def test_a_piece_may_take_as_long_as_the_largest_backlog_that_it_has_met():
    looks = [work("a", 100)], [work("a", 90), work("b", 500)], [work("a", 10), work("c", 20)]

    assert deadlines(*looks) == {("a", 10): 590, ("c", 10): 30}


def test_work_that_begins_again_gains_no_time():
    looks = [[work("a", 100, position=0)], [work("a", 50, position=5)]] * 3

    assert deadlines(*looks) == {("a", 10): 100}


def test_records_that_arrive_later_belong_to_the_next_piece():
    first, advanced = [work("a", 100)], [work("a", 100, position=9, end=19)]

    assert deadlines(first, advanced) == {("a", 10): 100}
    assert deadlines(first, advanced, [work("a", 70, position=10, end=20)]) == {("a", 20): 70}


def with_backlog(nodes, acts, bytes_per_s):
    """Return a plan without faults, in which four tiered partitions share one slot of each kind."""
    scene = Scene("backlog", nodes, 4000)
    plan = extended(scene.plan, ["backlog", "tiering"])
    options = {"partitions": 4, "batches": 3, "batch_bytes": 8000, "segment_batches": 1}
    options["acts"] = [[act, True] for act in acts]
    scene.plan = attrs.evolve(plan, clients=(attrs.evolve(plan.clients[0], options=options),), faults=())
    scene.change(net=plan.net | {bucket_line.OPTION: bytes_per_s}, slices=dict.fromkeys(plan.slices, 1))
    scene.change(short_ending=True)
    scene.configure({"remote.log.index.file.cache.total.size.bytes": str(1 << 30)})
    return from_json(to_json(scene.plan))


@pytest.fixture
def kinds_found(monkeypatch):
    """The kinds of work that any look has found."""
    found, update = set(), Backlog.update

    def note_and_update(self, works):
        works = list(works)
        found.update(work.key[0] for work in works)
        update(self, works)

    monkeypatch.setattr(Backlog, "update", note_and_update)
    return found


def test_a_correct_cluster_ends_its_moves_and_frees_its_disks(kinds_found):
    outcome = perform(with_backlog(3, [backlog.MOVE, backlog.FREE_DISKS], 40_000), hashed=False)

    assert outcome.rule == "", outcome.what
    assert {background.uploads, background.moves, background.moved_logs, background.local_retention} <= kinds_found


def test_work_may_take_longer_than_any_fixed_deadline_if_its_bytes_need_that():
    plan = attrs.evolve(with_backlog(1, [backlog.FREE_DISKS], 1500), liveness_ms=600_000)

    outcome = perform(plan, hashed=False)

    assert outcome.rule == "", outcome.what
    assert outcome.simulated_ms > 1000 * outcome.tallies[bucket_line.CARRIED] // 1500 // 2 > 100_000


def test_a_scrub_that_reads_the_same_records_again_and_again_is_found():
    edit = Edit("odradek.core.maintenance.scrub", "self.state._replace(offset=pending.next)", "self.state")
    plan = with_workload("backlog", 6000, "scrub")
    slowly = Edit(edit.module, "max(size, STEP_BYTES_MIN) * 1000", "max(size * 200, STEP_BYTES_MIN) * 1000")

    with edited(edit.module, slowly.source(edit.source())):
        outcome = perform(attrs.evolve(plan, safety_ms=12_000), hashed=False)

    assert (outcome.rule, "scrub" in outcome.what) == (RULE, True), outcome.what
