"""What `promote` and `verify` find when they compare a copy with its source."""

import pytest

from odradek.core.features.groups.key import GROUPS
from odradek.core.features.mirroring.client.comparison import DifferenceKind, Verification
from odradek.core.features.mirroring.client.groups import GroupOffset, next_offset
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.wire.commits import OffsetDeleteRequest
from odradek.core.wire.membership import LeaveGroupRequest
from odradek.sim.clients.contents import filled
from odradek.sim.clients.scripted.requests import topic_growth
from tests.support import exchanges
from tests.support.exchanges import TOPIC, batch, create, produce
from tests.support.two_clusters import TwoClusters, contents, ready_cluster


def mirrored(**settings):
    two = TwoClusters(*(ready_cluster(**settings) for _ in "ab"))
    create(two.old, "t", retention_ms="-1")
    produce(two.old, "t", batch(b"a", b"b", b"c"))
    for client in (two.old, two.new):
        exchanges.find(client, "g")
    two.mirror()
    two.catch_up()
    two.run(500)
    return two


def verified(two):
    two.machines.append(verification := Verification(NameFilter(), NameFilter(), 4000))
    assert two.run(10_000, lambda: verification.ended) and not verification.failure
    return {difference.subject: difference.kind for difference in verification.differences}


def test_records_that_the_source_deleted_while_no_mirror_ran_prevent_the_promotion():
    two = mirrored()
    assert verified(two) == {}
    two.kill(two.machines[0])
    exchanges.delete_records(two.old, "t", 2)

    assert verified(two) == {"t-0": DifferenceKind.STALE}
    assert "which the source has deleted; no mirror reports" in two.promote().failure


def test_a_setting_that_differs_is_found_and_promote_copies_it():
    two = mirrored()
    two.kill(two.machines[0])
    exchanges.alter(two.old, TOPIC, "t", max_message_bytes="777777")

    assert verified(two) == {"topic t": DifferenceKind.STALE}
    assert two.promote().failure == ""


def test_a_copied_offset_is_stored_with_the_id_of_the_targets_topic():
    two = mirrored()
    exchanges.commit(two.old, "g", "t", 1)
    two.run(1500)

    source, target = (cluster.labs[1].node.broker for cluster in (two.source, two.target))
    stored = GROUPS.of(target).host_of("g").shard.stored_groups.offsets_of("g")["t", 0]
    assert stored.topic_id == target.topics["t"].id != source.topics["t"].id


def test_a_group_that_is_ahead_at_the_target_is_named_and_not_counted():
    two = mirrored(group_initial_rebalance_delay_ms="0")
    exchanges.commit(two.old, "g", "t", 1)
    member, generation = exchanges.join_alone(two.new, "g")
    assert exchanges.commit(two.new, "g", "t", 3, generation=generation, member=member) == 0

    assert verified(two) == {"group g": DifferenceKind.GROUP}
    promotion = two.promote()
    assert "group g has offset 3 of t-0 at the target, and offset 1 at the source" in promotion.warnings[-1]
    assert promotion.moved_groups == []


@pytest.mark.parametrize("force", [False, True])
def test_the_retention_of_copied_offsets_begins_with_the_promotion(force):
    two = mirrored(offsets_retention_minutes="1", offsets_retention_check_interval_ms="1000")
    exchanges.commit(two.old, "g", "t", 1)
    two.run(1500)
    two.kill(two.machines[0])
    two.target.run(45_000)
    assert two.promote(force=force).failure == ""
    two.target.run(30_000)

    assert exchanges.committed(two.new, "g", "t").committed_offset == 1


def test_offset_0_in_an_added_partition_is_no_difference_from_a_source_that_commits_none():
    two = mirrored()
    exchanges.commit(two.old, "g", "t", 1)
    two.run(1500)
    two.old.request(topic_growth("t", 2))
    two.old.request(filled(OffsetDeleteRequest, 0, group_id="g", name="t", partition_index=1))  # As in Kafka.

    assert two.run(60_000, lambda: exchanges.committed(two.new, "g", "t", 1).committed_offset == 0)
    two.run(5_000)

    assert exchanges.committed(two.old, "g", "t", 1).committed_offset == -1
    assert verified(two) == {}


def test_a_share_group_without_lag_goes_on_at_the_end():
    assert [next_offset(GroupOffset(3, lag=lag), 10) for lag in (-1, 0, 2)] == [3, 10, 3]


def test_a_topic_with_two_underscores_is_named_or_copied_on_request():
    two = mirrored()
    create(two.old, "__heartbeat")
    assert two.promote().warnings == ["these topics of the source were not mirrored: __heartbeat"]
    produce(two.old, "__heartbeat", batch(b"beat"))
    two.mirror(topics=NameFilter(["__*"]))

    assert two.catch_up("__heartbeat")


@pytest.mark.parametrize(
    ("begins_in_epoch_0", "refusal"),
    [(True, "t-0 has another record at offset 0"), (False, "t-0 has records that the source has lost")],
    ids=["as Kafka", "as Odradek"],
)
def test_a_source_without_topic_ids_that_made_the_topic_anew_stops_the_copy(begins_in_epoch_0, refusal, monkeypatch):
    if begins_in_epoch_0:
        above_namesakes = "odradek.core.controller.topics.topics._Batch.above_namesakes"
        monkeypatch.setattr(above_namesakes, lambda batch, name, partitions: partitions)
    two = TwoClusters()
    two.versions = {"Metadata": 9}
    create(two.old, "t", retention_ms="-1")
    produce(two.old, "t", batch(b"old"))
    first = two.mirror()
    before = two.catch_up()
    two.kill(first)
    two.source.request(1, exchanges.deletion("t"))
    create(two.old, "t", retention_ms="-1")
    produce(two.old, "t", batch(b"new"))
    assert refusal in two.promote().failure
    produce(two.old, "t", batch(b"newer"))
    two.mirror()

    assert two.run(10_000, lambda: "made the topic anew" in two.status().problem)
    assert contents(two.target) == before


def test_a_group_that_was_tried_at_the_target_keeps_its_offsets_as_long_as_a_copied_one():
    retention = {"offsets_retention_minutes": "1", "offsets_retention_check_interval_ms": "1000"}
    two = mirrored(group_initial_rebalance_delay_ms="0", **retention)
    exchanges.commit(two.old, "g", "t", 1)
    two.run(1500)
    two.kill(two.machines[0])
    member, _ = exchanges.join_alone(two.new, "g")
    assert two.target.request(1, LeaveGroupRequest(group_id="g", member_id=member), 2).error_code == 0
    two.target.run(45_000)
    assert two.promote().failure == ""
    two.target.run(30_000)

    assert exchanges.committed(two.new, "g", "t").committed_offset == 1
