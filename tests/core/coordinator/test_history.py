"""Restatements keep a replay short; they do not move the log start under a reader."""

import pytest

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.coordinator import history
from odradek.core.features.groups.key import GROUPS
from odradek.core.limits import Limits
from odradek.core.log.partition.log import Log
from odradek.core.wire.groups import DeleteGroupsRequest
from tests.support.exchanges import commit, create, fetch, find
from tests.support.lab import Client, Lab
from tests.support.stored_groups import restated
from tests.support.transacting import hold_appends, release_appends

CONFIG = {"offsets.topic.num.partitions": "1", "offsets.topic.segment.bytes": "8000"}


@pytest.fixture(autouse=True)
def small_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history, "SEGMENT_BYTES", 3_000)


def bench(cleans: bool = True, **limits: int) -> tuple[Lab, Client, Log]:
    lab = Lab(config=CONFIG, limits=Limits(shard_history_min=10, **limits)).boot(cleans=cleans)
    client = lab.connect()
    create(client, "t")
    find(client, "g")
    commit(client, "idle", "t", 7)
    return lab, client, lab.node.broker.leader_of(OFFSETS_TOPIC, 0).log


def survives_a_restart(lab: Lab) -> bool:
    again = Lab(files=lab.files, config=CONFIG, limits=lab.node.limits).boot()
    again.sleep(1_000)
    before, after = [
        restated(GROUPS.of(each_lab.node.broker).hosts[0].shard.stored_groups) for each_lab in (lab, again)
    ]
    return before == after


def test_the_log_keeps_its_start_and_compaction_bounds_it() -> None:
    lab, client, log = bench()
    for number in range(400):
        commit(client, "g", "t", number)
        lab.sleep(1_000)
    assert (log.start, fetch(client, OFFSETS_TOPIC, 0).error_code) == (0, 0)
    assert log.size < 10_000
    assert survives_a_restart(lab)


def test_without_compaction_the_start_follows_far_behind() -> None:
    lab, client, log = bench(cleans=False)
    kept = int(CONFIG["offsets.topic.segment.bytes"])
    for number in range(300):
        commit(client, "g", "t", number)
        lab.sleep(1)
        assert log.start == 0 or kept <= log.size < kept + 10_000
    assert log.start > 0
    assert survives_a_restart(lab)


def test_a_restatement_goes_in_slices_between_commits() -> None:
    lab, client, log = bench(shard_work_per_step=4)
    for number in range(150):
        end = log.end
        commit(client, f"g{number % 40}", "t", number)
        lab.sleep(1)
        assert log.end - end <= 1 + 2 * 4 + 1
    assert max(note.fields["records"] for note in lab.notes if note.text == "shard log restated") > 40
    assert survives_a_restart(lab)


def test_a_state_that_shrank_is_restated() -> None:
    lab, client, log = bench()
    groups = tuple(f"g{number}" for number in range(100))
    for group in groups:
        commit(client, group, "t", 1)
        lab.sleep(1)
    for group in groups:
        client.request(DeleteGroupsRequest(groups_names=(group,)), 2)
        lab.sleep(1)
    assert log.end - GROUPS.of(lab.node.broker).hosts[0].history.since.start < 25


def during_a_restatement() -> tuple[Lab, Client, Log]:
    lab, client, log = bench(shard_work_per_step=4)
    for number in range(30):
        assert commit(client, f"g{number}", "t", number) == 0
    assert GROUPS.of(lab.node.broker).hosts[0].history.restating
    return lab, client, log


def test_a_restatement_with_a_refused_slice_gets_no_checkpoint_and_a_later_one_is_whole() -> None:
    lab, client, log = during_a_restatement()
    log.cutting += 1
    lab.sleep(1)
    log.cutting -= 1
    lab.sleep(100)
    assert (lab.noted("shard log not restated"), lab.noted("shard log restated")) == (True, False)

    for number in range(10):
        commit(client, "g", "t", number)
    lab.sleep(100)
    assert lab.noted("shard log restated")
    assert survives_a_restart(lab)


def test_a_restatement_waits_while_too_many_records_are_uncommitted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history, "AHEAD_MAX", 0)
    lab, _, log = during_a_restatement()
    end = log.end
    hold_appends(lab, OFFSETS_TOPIC)
    lab.sleep(100)
    assert end < log.end <= end + 4

    release_appends(lab)
    lab.sleep(100)
    assert lab.noted("shard log restated")
    assert survives_a_restart(lab)
