"""Only damage that shortens a log, and that its node cannot notice, lets a shorter leader of that log pass."""

from types import SimpleNamespace as Fake

import pytest

from odradek.core.kernel.lifecycle import Stage
from odradek.core.log.journal import journal
from odradek.core.log.segments.segment import log_file
from odradek.core.records.build import Record, build
from odradek.sim.checkers.amnesia import Amnesia, LastFrame
from odradek.sim.world.disk import Disk
from odradek.sim.world.randomness import stream

LOG, OTHER_LOG = ("a" * 32 + "-0", "b" * 32 + "-0")
JOURNAL_FILE = journal.journal_file(1, 9)
FRAMES = [b"".join(journal.frame(9, number, []).chunks) for number in (1, 2)]
POSITIONS = {
    "log": (log_file(LOG, 0), 62),
    "other log": (log_file(OTHER_LOG, 0), 62),
    "first frame": (JOURNAL_FILE, 0),
    "last frame": (JOURNAL_FILE, len(FRAMES[0])),
}


def host_with(damage, **fields):
    """Return a host with this damage, whose log had one durable record, and has none after its recovery."""
    disk = Disk(stream("disk"))
    disk.append(JOURNAL_FILE, b"".join(FRAMES))
    for name in (LOG, OTHER_LOG):
        disk.append(log_file(name, 0), bytes(build([Record(0, 0, None, b"value")])))
    for position in damage:
        disk.flip(*POSITIONS[position], 0)
    log = Fake(**{"durable": 1, "start": 0, "end": 0, "segments": [0], "quarantined": ""} | fields)
    node = Fake(life=Fake(stage=Stage.SERVING), store=Fake(logs={LOG: log}))
    return Fake(name="n1", node=node, disk=disk, boot_id="boot 2", timed_disk=Fake(failed=False))


@pytest.mark.parametrize(
    ("damage", "fields", "is_excused"),
    [
        (["log"], {}, True),
        (["last frame"], {}, True),
        (["first frame"], {"segments": []}, True),
        ([], {}, False),
        (["other log"], {}, False),
        (["first frame"], {}, False),
        (["log"], {"end": 1}, False),
        (["log"], {"quarantined": "damaged"}, False),
    ],
)
def test_a_shorter_log_is_excused_only_by_damage_that_explains_it(damage, fields, is_excused):
    host, amnesia = host_with(damage, **fields), Amnesia()
    amnesia.dies(host)
    amnesia.began(host)

    if host.name in amnesia.recovering:
        amnesia.stepped(host)

    assert (amnesia.shortened, amnesia.recovering) == ({LOG} if is_excused else set(), {})
    assert not amnesia.happened, "only a loss of metadata ends the comparison of nodes"


@pytest.mark.parametrize(
    ("damage", "is_excused"),
    [
        (["log", "last frame"], True),
        (["log", "first frame", "last frame"], False),
        (["log"], False),
        (["last frame"], False),
    ],
)
def test_a_single_node_is_excused_for_a_damaged_log_behind_a_damaged_last_frame(damage, is_excused):
    host, losses = host_with(damage), []
    watcher = LastFrame(lambda: losses.append(True))
    watcher.began(host)

    watcher.stepped(host, None, [])

    assert bool(losses) == is_excused
