"""The tie between simulated nodes and their specifications: a run walks with it, and a step that the specification
does not allow is reported with the conjunct that says so."""

from types import SimpleNamespace

import attrs
import pytest

from odradek.core.coordinator.host import ShardHost
from odradek.core.features.groups.classic.group import Group
from odradek.core.log.partition.log import Log
from odradek.core.log.producers.producers import Duplicate, Producers
from odradek.core.log.segments.epochs import Epochs
from odradek.core.records.batch import parse
from odradek.core.records.build import Record, build
from odradek.sim.checkers.refinement import groups, logs, producers
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import Run
from odradek.sim.world import Violation

LOG_ACTIONS = ("LeaderAppend", "Write", "Flush", "AdvanceHw", "BeginEpoch", "Ack", "Boot", "Recover")
GROUP_ACTIONS = ("Join", "Complete", "Sync", "Assign", "CommitOffset", "CommitTail", "Failover", "Load")


PRODUCER_ACTIONS = ("Begin", "Send", "Take", "Other", "Answer", "AdvanceHw", "Crash", "Rebuild")


def run_of(seed, safety_ms=20_000):
    run = Run(attrs.evolve(draw_plan(seed, safety_ms), tied=True))
    run.all()
    return run.world.tallies


def violation_of(seed):
    with pytest.raises(Violation) as caught:
        run_of(seed)
    return caught.value


def log_walk():
    spec = logs.module(True)
    return Walk(spec, "a log", spec.initial()[0], lambda what: None)


def batch(base, epoch=0):
    return {"base": base, "next": base + 1, "epoch": epoch, "v": 7, "seg": 0, "ok": True}


def test_a_run_is_allowed_and_its_actions_are_counted():
    tallies = run_of("2")

    assert all(tallies.get(f"spec LogStorage.{action}", 0) > 0 for action in LOG_ACTIONS)
    assert all(tallies.get(f"spec GroupClassic.{action}", 0) > 0 for action in GROUP_ACTIONS)
    assert all(tallies.get(f"spec IdempotentProducer.{action}", 0) > 0 for action in PRODUCER_ACTIONS)


def test_an_action_that_is_not_allowed_is_reported_with_its_false_conjunct():
    walk = log_walk()
    walk.take([("BeginEpoch", (0,))], {})

    with pytest.raises(Violation, match=r"AdvanceHw\(1\) is not allowed.*h <= Promised"):
        walk.take([("AdvanceHw", (1,))], {})


def test_a_state_that_the_actions_do_not_lead_to_is_reported_with_both_values():
    walk = log_walk()

    with pytest.raises(Violation, match=r"after BeginEpoch: leaderEpoch is 2, the specification says 1"):
        walk.take([("BeginEpoch", (1,))], {"leaderEpoch": 2})


def test_several_actions_make_one_step():
    walk = log_walk()

    walk.take([("BeginEpoch", (0,)), ("LeaderAppend", (batch(0),)), ("LeaderAppend", (batch(1),))], {"written": 0})

    assert len(walk["mem"]) == 2


@pytest.mark.parametrize("crash", ["Kill", "PowerCut"])
def test_a_crash_may_bring_an_undone_batch_back_only_until_the_truncation_is_synced(crash):
    undone = logs.piece(parse(build([Record(0, 0, None, b"value")]))._replace(leader_epoch=0), 0, 0).batch
    undo = [("BeginEpoch", (0,)), ("LeaderAppend", (undone,)), ("TruncateTo", (0,))]
    found = frozenset([undone])

    log_walk().take([*undo, (crash, (found,))], {"cache": found})
    with pytest.raises(Violation, match=rf"{crash}\(.* is not allowed"):
        log_walk().take([*undo, ("SyncCut", (0,)), (crash, (found,))], {})


def test_an_acknowledgement_before_the_sync_is_found(monkeypatch):
    monkeypatch.setattr(Log, "acked_end", property(lambda log: log.written))

    found = violation_of("5")

    assert "AdvanceHw" in found.what or found.rule == "FlushedPrefixSurvives"


def test_an_epoch_cache_that_forgets_epoch_0_is_found(monkeypatch):
    assign = Epochs.assign
    monkeypatch.setattr(Epochs, "assign", lambda self, epoch, start: assign(self, epoch, start) if epoch > 0 else None)

    found = violation_of("5")

    assert found.rule in ("StepAllowed", "EpochCacheMatchesLog")


def test_a_generation_that_is_not_counted_is_found(monkeypatch):
    begin = Group.next_generation

    def again(self, now):
        begin(self, now)
        self.generation -= 1

    monkeypatch.setattr(Group, "next_generation", again)

    found = violation_of("1")

    assert found.rule == "StepAllowed"
    assert "gen is 0, the specification says 1" in found.what


def test_an_answer_of_a_coordinator_that_does_not_wait_for_the_commit_is_found(monkeypatch):
    answer = ShardHost._hold_or_release
    monkeypatch.setattr(
        ShardHost, "_hold_or_release", lambda self, held, *more: answer(self, held._replace(upto=0), *more)
    )

    found = violation_of("4")

    assert found.rule == "StepAllowed"
    assert "Receive" in found.what


def test_an_unreadable_assignment_is_one_thing_of_its_own():
    assert groups.parts(b"") == frozenset()
    assert groups.parts(b"\x00\x00\x00\x00\x00\x09\xff") == frozenset({("unreadable", "000000000009ff")})


def producer_walk(sent=((7, 0, 0, 2), (7, 0, 2, 1))):
    walk = producers.ProducerWalk("a partition", lambda what: None)
    for message in sent:
        walk.sends(*message)
    return walk


def header(sequence, count=1, base=0, producer_id=7):
    made = build([Record(n, 0, None, b"v", ()) for n in range(count)], producer_id=producer_id, producer_epoch=0,
                 base_sequence=sequence)  # fmt: skip
    return parse(memoryview(made), 0)._replace(base_offset=base)


def shown(end, by_id, **more):
    """As much of a log as the walk looks at."""
    table = Producers(10)
    table.by_id = dict(by_id)
    known = {"quarantined": "", "rebuild": None, "start": 0, "bases": [0], **more}
    return type("Shown", (), {"end": end, "producers": table, **known})()


def after(*headers):
    table = Producers(10)
    for batch_header in headers:
        table.replay(batch_header)
    return table.by_id


def test_a_batch_of_a_producer_is_taken_and_its_answer_is_true():
    walk = producer_walk()
    walk.stepped(shown(2, after(header(0, 2))), 2, [header(0, 2)], [])
    walk.acknowledged(7, 0, 0, 0)

    assert len(walk.walk["acked"]) == 1


def test_an_answer_with_another_offset_is_found():
    walk = producer_walk()
    walk.stepped(shown(2, after(header(0, 2))), 2, [header(0, 2)], [])

    with pytest.raises(Violation, match=r"Answer.*is not allowed"):
        walk.acknowledged(7, 0, 0, 5)


def test_a_batch_that_is_stored_twice_is_found():
    walk = producer_walk()
    walk.stepped(shown(2, after(header(0, 2))), 0, [header(0, 2)], [])

    with pytest.raises(Violation, match=r"Take.*is not allowed.*taken"):
        walk.stepped(shown(4, after(header(0, 2, 2))), 0, [header(0, 2, 2)], [])


def test_a_gap_is_found():
    walk = producer_walk()

    with pytest.raises(Violation, match="Take"):
        walk.stepped(shown(1, after(header(2))), 0, [header(2)], [])


def test_a_batch_that_nobody_sent_is_found():
    walk = producer_walk()

    with pytest.raises(Violation, match="Take"):
        walk.stepped(shown(1, after(header(9))), 0, [header(9)], [])


def test_a_retry_that_is_answered_from_memory_is_judged_by_what_it_is_told():
    walk = producer_walk()
    walk.stepped(shown(2, after(header(0, 2))), 0, [header(0, 2)], [])
    log = shown(2, after(header(0, 2)))
    log.producers.unappended = []
    log.producers.record_unappended(header(0, 2), Duplicate(3, 4, 0))

    with pytest.raises(Violation, match="Recognise"):
        walk.stepped(log, 0, [], [])


def test_a_memory_that_is_not_what_the_log_says_is_found():
    walk = producer_walk()

    with pytest.raises(Violation, match="prodState is"):
        walk.stepped(shown(2, {}), 0, [header(0, 2)], [])


def test_a_batch_of_an_epoch_that_a_marker_has_fenced_is_found():
    partition = producers.ProducerWalk("a partition", lambda what: None)
    partition.sends_in_transaction(
        SimpleNamespace(producer_id=7, producer_epoch=0, base_sequence=0, last_offset_delta=0)
    )
    (message,) = partition.transactional_messages
    assert partition.walk.allows("Take", (message, 0))

    with pytest.raises(Violation, match=r"Take.* is not allowed.*Verdict"):
        partition.walk.take([("Marker", (7, 1)), ("Take", (message, 1))], {})
