"""Only damage that shortens a log, and that its node cannot notice, lets a shorter leader of that log pass."""

from types import SimpleNamespace as Fake

import pytest

from odradek.core.base.machine import Out
from odradek.core.base.notes import JOURNAL_DAMAGED, TORN_FRAME, TORN_TAIL
from odradek.core.kernel.lifecycle import Stage
from odradek.sim.checkers.amnesia import TORN, Amnesia, LastFrame


@pytest.mark.parametrize(
    ("change", "happened"),
    [
        ({}, True),
        ({"scars": {}}, False),
        ({"note": "recovering after an unclean stop"}, False),
        ({"note": JOURNAL_DAMAGED}, False),
        ({"note": JOURNAL_DAMAGED, "segments": []}, True),
        ({"end": 7}, False),
        ({"quarantined": "damaged"}, False),
    ],
)
def test_all_conditions_must_meet(change, happened):
    case = Fake(**{"scars": {3: (0, 0)}, "note": min(TORN), "segments": [0], "end": 5, "quarantined": ""} | change)
    log = Fake(durable=7, end=9, segments=case.segments, quarantined="")
    node = Fake(life=Fake(stage=Stage.SERVING), store=Fake(logs={"t-0": log}))
    host, amnesia, out = (
        Fake(name="n1", node=node, disk=Fake(unreadable={}, files={"f": Fake(corruptions=case.scars)})),
        Amnesia(),
        Out(),
    )
    amnesia.dies(host)
    amnesia.began(host)
    log.end, log.quarantined = case.end, case.quarantined
    out.note(case.note)

    if host.name in amnesia.recovering:
        amnesia.stepped(host, out.effects)

    assert (amnesia.shortened, amnesia.recovering) == ({"t-0"} if happened else set(), {})
    assert not amnesia.happened, "only a loss of metadata ends the comparison of nodes"


@pytest.mark.parametrize(
    ("at", "in_journal", "in_log", "excused"),
    [(50, [60], [1], True), (0, [60], [1], False), (50, [], [1], False), (50, [60], [], False)],
    ids=["both are damaged", "the first frame", "a frame that is only torn", "a log that is only torn"],
)
def test_a_single_node_is_excused_for_a_damaged_log_behind_a_damaged_last_frame(at, in_journal, in_log, excused):
    files = {
        "journal/1": Fake(corruptions=dict.fromkeys(in_journal)),
        "t-0/0.log": Fake(corruptions=dict.fromkeys(in_log)),
    }
    host, told, out = Fake(ready=False, disk=Fake(unreadable={}, files=files)), [], Out()
    watcher = LastFrame(lambda: told.append(True))
    watcher.began(host)
    out.note(TORN_FRAME, file="journal/1", at=at)
    out.note(TORN_TAIL, log="t-0")

    watcher.stepped(host, None, out.effects)

    assert bool(told) == excused
