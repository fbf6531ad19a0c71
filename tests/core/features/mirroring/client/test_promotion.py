"""Planned and forced promotion, between two clusters of sans-IO nodes."""

import pytest

from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.wire.mirrors import AlterMirrorsRequest
from odradek.core.wire.topics import DeleteTopicsRequest, DeleteTopicState
from tests.support import exchanges
from tests.support.exchanges import batch, create, produce
from tests.support.transacting import visible
from tests.support.two_clusters import TwoClusters, ready_cluster


@pytest.fixture
def two():
    clusters = TwoClusters(*(ready_cluster(group_initial_rebalance_delay_ms="0") for _ in "ab"))
    create(clusters.old, "t", 2, retention_ms="-1")
    produce(clusters.old, "t", batch(b"a", b"b"))
    exchanges.find(clusters.old, "g")
    clusters.mirror(groups=NameFilter(excluded=["*"]))
    clusters.catch_up()
    return clusters


def is_open(two, name="t"):
    return produce(two.new, name, batch(b"own")).error_code == 0


def test_a_planned_promotion_copies_the_groups_opens_the_topics_and_ends_the_mirror(two):
    exchanges.commit(two.old, "g", "t", 1)

    promotion = two.promote()

    assert (promotion.failure, promotion.warnings, promotion.grown, list(promotion.groups)) == ("", [], [], ["g"])
    assert exchanges.committed(two.new, "g", "t").committed_offset == 1
    assert produce(two.new, "t", batch(b"c")).base_offset == 2
    assert two.run(3000, lambda: two.machines[0].ended) and not two.machines[0].failure
    assert two.promote().failure == ""
    again = two.mirror()
    assert two.run(3000, lambda: again.ended) and not again.failure


def test_a_group_with_members_on_both_sides_is_named_and_keeps_its_offsets(two):
    exchanges.find(two.new, "g")
    two.run(500)
    for cluster, offset in ((two.source, 2), (two.target, 1)):
        client = cluster.client(1)
        member, generation = exchanges.join_alone(client, "g")
        assert exchanges.commit(client, "g", "t", offset, generation=generation, member=member) == 0

    assert two.promote().warnings == [
        "group g has members at the target, and keeps its offsets there",
        "group g still has members at the source",
        "group g has offset 1 of t-0 at the target, and offset 2 at the source: move it with odradek group "
        "reset-offsets",
    ]
    assert exchanges.committed(two.new, "g", "t").committed_offset == 1


def test_only_the_chosen_topics_are_promoted(two):
    create(two.old, "later")
    two.catch_up("later")

    assert two.promote(topics=NameFilter(["none"])).failure == "no mirrored topic matches"
    assert two.promote(topics=NameFilter(["t"])).failure == ""
    produce(two.old, "later", batch(b"x"))
    assert two.catch_up("later") and is_open(two) and not is_open(two, "later")


@pytest.mark.parametrize("is_named", [False, True])
def test_a_topic_that_is_deleted_meanwhile_fails_the_promotion_only_if_it_is_named(two, is_named):
    create(two.old, "scratch")
    two.catch_up("scratch")
    two.kill(two.machines[0])

    def delete_copy(request, response):
        if type(request.body).__name__ == "AlterMirrorsRequest":
            two.target.request(1, DeleteTopicsRequest(topics=(DeleteTopicState(name="scratch"),), timeout_ms=1000))
        return response

    two.tamper = delete_copy
    promotion = two.promote(topics=NameFilter(["t", "scratch" if is_named else "s*"]), force=True)

    assert ("scratch" in promotion.failure) == is_named
    assert any("scratch was deleted meanwhile" in warning for warning in promotion.warnings) != is_named
    assert is_open(two)


@pytest.mark.parametrize("what", ["records", "offsets"])
def test_it_waits_for_a_source_that_still_changes(two, what):
    count = 0

    def busy(ask, response):
        nonlocal count
        if ask.lane == "promotion" and type(ask.body).__name__ == "MetadataRequest":
            count += 1
            produce(two.old, "t", batch(b"x")) if what == "records" else exchanges.commit(two.old, "g", "t", count)
        return response

    two.tamper = busy

    assert ("stop the consumers of g" if what == "offsets" else "producers") in two.promote().failure
    assert not is_open(two)


def test_an_open_transaction_holds_up_a_planned_promotion_and_a_forced_one_aborts_it(two):
    producer = two.transactor()
    producer.write(b"open")
    two.catch_up()

    assert "t-0 has an open transaction at the source, from offset 2" in two.promote().failure
    two.source.kill(1)
    forced = two.promote(force=True)
    assert (forced.failure, forced.statuses["t", 0].last_stable_offset) == ("", 2)
    assert is_open(two) and visible(two.new) == [b"a", b"b", b"own"]
    assert two.run(3000, lambda: two.machines[0].ended)


def test_a_lost_response_is_survived_and_a_record_that_came_too_late_is_named(two):
    lost = []

    def late(ask, response):
        if type(ask.body) is AlterMirrorsRequest and not lost:
            lost.append(produce(two.old, "t", batch(b"late")))
            two.kill(two.machines[0])
            return None
        return response

    two.tamper = late
    promotion = two.promote()

    assert (promotion.failure, promotion.grown) == ("", [("t", 0)])
