"""A replay that continues an earlier one finds what a replay from the start finds."""

import attrs
import pytest

from odradek.core.features.groups.key import GROUPS
from odradek.core.records.batch import scan
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import Run
from odradek.sim.world import Violation


@pytest.fixture
def replayed():
    """A host at the end of a run, and the replays that have read all its logs."""
    run = Run(attrs.evolve(draw_plan("7", 6_000, within=True), faults=(), tied=False), hashed=False)
    run.all()
    host, replays = run.hosts["n1"], run.watch.replays["n1"]
    replays.check_all_again()
    replays.check_machines(host.node, host.disk)
    replays.check_all_again()
    return host, replays


def test_a_state_that_changes_without_a_record_is_found(replayed):
    host, replays = replayed
    host.node.broker.metadata.image.brokers.clear()

    with pytest.raises(Violation, match="StateEqualsReplay"):
        replays.check_machines(host.node, host.disk)


def test_records_that_vanish_after_they_were_replayed_are_missed(replayed):
    host, replays = replayed
    for shard in GROUPS.of(host.node.broker).hosts.values():
        files = [host.disk.files.get(segment.file) for segment in shard.leader.log.segments]
        caches = [file.cache for file in files if file is not None and file.cache]
        for cache in caches:
            del cache[: max(at for at, _ in scan(bytes(cache))) if cache is caches[-1] else None]

    with pytest.raises(Violation, match="StateEqualsReplay: shard"):
        replays.check_machines(host.node, host.disk)
