"""A mirror between two clusters of sans-IO nodes: what it copies, and when it stops."""

from copy import deepcopy

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.broker.controller import TOPICS_MAX
from odradek.core.features.mirroring.client.interface import Side
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.records.batch import HEADER_BYTES
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.core.wire.fetch import FetchRequest, PartitionData
from odradek.core.wire.mirrors import AppendMirrorsRequest
from tests.support import exchanges
from tests.support.compacting import EAGER, keyed
from tests.support.exchanges import TOPIC, batch, create, produce
from tests.support.mirrored import ScriptedMirror, source_batch
from tests.support.transacting import create_assigned
from tests.support.two_clusters import TwoClusters, contents, ready_cluster


@pytest.fixture
def two():
    clusters = TwoClusters(ready_cluster(boot_id="one boot"))
    create(clusters.old, "t", 2, retention_ms="-1")
    write(clusters, b"a", b"b")
    return clusters


def write(two, *values, name="t", index=0):
    assert produce(two.old, name, batch(*values), index).error_code == 0


def settings(two, name="t"):
    asked = DescribeConfigsResource(resource_type=TOPIC, resource_name=name, configuration_keys=None)
    return {
        row.name: row.value for row in two.new.request(DescribeConfigsRequest(resources=(asked,))).results[0].configs
    }


def noted_texts(mirror):
    return "\n".join(news.text for news in mirror.notices)


def stops(two, words):
    assert two.run(20_000, lambda: words in two.status().problem), two.status()


def test_inherited_settings_are_copied_and_follow_the_source():
    two = TwoClusters(ready_cluster(log_retention_ms="-1", message_max_bytes="5000000", log_flush_interval_ms="7"))
    create(two.old, "t", segment_ms="1234567", min_insync_replicas="2")
    two.mirror()
    two.run(1000)
    found = settings(two)
    exchanges.alter(two.old, TOPIC, "t", segment_ms=None, retention_ms="99999999999")

    assert [found[name] for name in ("retention.ms", "max.message.bytes", "segment.ms")] == ["-1", "5000000", "1234567"]
    assert (found["min.insync.replicas"], found["flush.ms"] == "7") == ("1", False)
    assert two.run(5000, lambda: settings(two)["retention.ms"] == "99999999999")
    assert settings(two)["segment.ms"] == "604800000"


def test_a_topic_of_the_target_is_left_alone_and_one_that_is_deleted_there_is_copied_anew(two):
    for client in (two.old, two.new):
        create(client, "own")
    write(two, b"x", name="own")
    mirror = two.mirror()
    two.catch_up()
    two.target.request(1, exchanges.deletion("t"))

    assert two.catch_up() and contents(two.target, "own") == []
    assert noted_texts(mirror).count("topic own is not copied: the target has a topic of this name") == 1


def test_a_topic_that_has_replaced_a_copy_keeps_its_settings(two):
    mirror = two.mirror()
    two.catch_up()
    two.target.request(1, exchanges.deletion("t"))
    create(two.new, "t", retention_ms="7777777")
    two.run(5000)

    assert settings(two)["retention.ms"] == "7777777"
    assert "topic t is not copied: the target has a topic of this name" in noted_texts(mirror)


def test_more_topics_than_one_request_takes_begin_where_their_sources_do():
    two = TwoClusters()
    for number in range(TOPICS_MAX + 1):
        create(two.old, f"t{number}")
        write(two, b"a", name=f"t{number}")
        exchanges.delete_records(two.old, f"t{number}", 1)
    mirror = two.mirror()

    assert two.run(4000, lambda: sum(copy.running and copy.start == 1 for copy in mirror.copies()) > TOPICS_MAX)


@pytest.mark.parametrize("start", [2, 4, 5], ids=["between batches", "inside a batch", "empty"])
def test_the_copy_begins_where_the_source_does(two, start):
    write(two, b"c", b"d", b"e")
    exchanges.delete_records(two.old, "t", start)
    two.mirror()

    assert two.run(
        10_000, lambda: two.status() and (two.status().log_start_offset, two.status().end_offset) == (start, 5)
    )
    write(two, b"f")
    assert two.catch_up()[0][0] == start


def test_a_copy_that_retention_has_overtaken_begins_anew(two):
    first = two.mirror()
    two.catch_up()
    two.kill(first)
    for value in (b"lost", b"kept"):
        write(two, value)
    exchanges.delete_records(two.old, "t", 3)
    mirror = two.mirror()

    assert two.catch_up() == [(3, b"k", b"kept")]
    assert "t-0 begins anew at offset 3: the source has deleted offsets 2 to 2" in noted_texts(mirror)


@pytest.mark.parametrize(("kept_ms", "resets"), [(3000, 1), (600_000, 0)])
def test_a_compacted_copy_begins_anew_only_if_it_can_have_missed_a_tombstone(kept_ms, resets):
    two = TwoClusters(target=ready_cluster(log_cleaner_backoff_ms="100000000"))
    create(two.old, "t", **EAGER | {"delete_retention_ms": str(kept_ms)})

    def put(text):
        assert produce(two.old, "t", bytes(keyed(text, two.source.labs[1].wall))).error_code == 0

    put("gone=1 stays=1")
    first = two.mirror()
    two.catch_up()
    two.kill(first)
    for text in ("gone other=1", *(f"other={number}{'x' * 700}" for number in range(6))):
        put(text)
        two.run(1500)
    mirror = two.mirror()
    assert two.run(10_000, lambda: two.status().high_watermark == 10)

    last = {key: value for _, key, value in contents(two.target)}
    assert (last.get(b"gone"), last[b"stays"], mirror.resets) == (None, b"1", resets)
    assert (b"gone" in last) == (not resets)


def test_compaction_that_was_switched_on_while_the_mirror_was_cut_off_is_noticed():
    two = TwoClusters(target=ready_cluster(log_cleaner_backoff_ms="100000000"))
    create(two.old, "t", **EAGER | {"delete_retention_ms": "3000", "cleanup_policy": "delete"})
    produce(two.old, "t", bytes(keyed("gone=1", two.source.labs[1].wall)))
    mirror = two.mirror()
    two.catch_up()
    two.tamper = lambda ask, response: None if ask.side is Side.SOURCE else response
    exchanges.alter(two.old, TOPIC, "t", cleanup_policy="compact")
    for text in ("gone", *(f"other={'x' * 700}" for _ in range(7))):
        produce(two.old, "t", bytes(keyed(text, two.source.labs[1].wall)))
        two.run(1500)

    two.tamper = lambda ask, response: None if ask.side is Side.SOURCE and ask.lane == "topics" else response
    two.run(3000)
    two.tamper = lambda ask, response: response

    assert two.run(10_000, lambda: two.status().high_watermark == 9)
    assert mirror.resets == 1 and b"gone" not in [key for _, key, _ in contents(two.target)]


def test_compaction_that_was_switched_on_and_off_while_no_mirror_ran_is_noticed():
    two = TwoClusters(target=ready_cluster(log_cleaner_backoff_ms="100000000"))
    create(two.old, "t", **EAGER | {"delete_retention_ms": "3000", "cleanup_policy": "delete"})
    produce(two.old, "t", bytes(keyed("gone=1", two.source.labs[1].wall)))
    first = two.mirror()
    two.catch_up()
    two.kill(first)
    exchanges.alter(two.old, TOPIC, "t", cleanup_policy="compact")
    for text in ("gone", *(f"other={'x' * 700}" for _ in range(7))):
        produce(two.old, "t", bytes(keyed(text, two.source.labs[1].wall)))
        two.run(1500)
    exchanges.alter(two.old, TOPIC, "t", cleanup_policy="delete")
    two.mirror()

    assert two.run(10_000, lambda: two.status().high_watermark == 9)
    assert b"gone" not in [key for _, key, _ in contents(two.target)]


def test_a_topic_that_was_made_anew_stops_and_keeps_its_copy(two):
    two.mirror()
    before = two.catch_up()
    two.source.request(1, exchanges.deletion("t"))
    stops(two, "the source has deleted the topic, or hides it")
    create(two.old, "t", 2)
    write(two, b"1", b"2", b"3", b"4")
    exchanges.delete_records(two.old, "t", 3)

    stops(two, "made it anew")
    assert contents(two.target) == before


@pytest.mark.parametrize("restarted", [False, True])
def test_a_source_that_lost_records_stops_the_copy_also_after_it_has_grown_past_it(restarted):
    source = ready_cluster(
        3, unclean_leader_election_enable="true", replica_lag_time_max_ms="2000", min_insync_replicas="1"
    )
    create_assigned(source, {"t": (2, 3)})
    two = TwoClusters(source)

    def put(node, *values):
        request = exchanges.production("t", batch(*values), timeout_ms=30_000)
        return exchanges.produced(source.request(node, request, 12, ms=40_000)).error_code

    mirror = two.mirror()
    assert put(2, b"both") == 0
    source.kill(3)
    assert put(2, b"lost") == 0
    before = two.catch_up()
    source.kill(2)
    source.up(3)
    assert source.run(400_000, lambda: source.labs[3].node.broker.topics and put(3, b"new", b"newer") == 0)
    if restarted:
        two.kill(mirror)
        two.mirror()

    stops(two, "the source has lost its records from offset 1 on")
    assert contents(two.target) == before
    assert "only --force" in two.promote().failure


def lose_last_batch(two):
    """Back up the source's only node, let the mirror copy one more batch, and restore the backup. Return the copy."""
    backup = deepcopy(two.source.files[1])
    write(two, b"lost")
    copied = two.catch_up()
    two.source.kill(1)
    two.source.files[1] = backup
    two.source.up(1)
    assert two.source.run(20_000, lambda: two.source.ready)
    two.old = two.source.client(1)
    return copied


@pytest.mark.parametrize("sees", ["a closed connection", "an unknown session", "nothing"])
def test_a_single_node_that_lost_records_stops_the_copy_although_its_epoch_is_the_same(two, sees):
    mirror = two.mirror()
    before = lose_last_batch(two)
    write(two, b"new")
    write(two, b"newer")
    if sees == "nothing":
        two.kill(mirror)
        two.mirror()
    elif sees == "an unknown session":
        two.reconnect_silently()

    stops(two, "the source has another record at offset 2")
    assert contents(two.target) == before


def test_a_single_node_that_lost_records_stops_the_copy_before_it_can_grow_past_it(two):
    two.mirror()
    before = lose_last_batch(two)
    unwritten = [b"new", b"newer"]

    def grows_after_the_comparison(request, response):
        while unwritten and type(request.body) is FetchRequest and request.side is Side.TARGET:
            write(two, unwritten.pop())
        return response

    two.tamper = grows_after_the_comparison

    stops(two, "the source has lost its records from offset 2 on")
    assert contents(two.target) == before


def test_a_last_batch_that_kafka_has_compacted_away_is_no_difference(two):
    mirror = two.mirror()
    two.catch_up()
    two.kill(mirror)
    write(two, b"later")

    def compacted(request, response):
        if type(request.body) is FetchRequest and (request.side, request.lane) == (Side.SOURCE, "join"):
            response.responses[0].partitions[0].records = source_batch(2, producer_id=7)
        return response

    two.tamper = compacted
    two.mirror()

    assert len(two.catch_up()) == 3


def test_a_last_batch_that_cannot_be_read_holds_up_only_its_own_partition(two):
    write(two, b"first", index=1)
    mirror = two.mirror()
    two.catch_up(index=0)
    two.catch_up(index=1)
    two.kill(mirror)
    write(two, b"second", index=1)

    def unreadable(request, response):
        if type(request.body) is FetchRequest and request.lane == "join":
            for partition in response.responses[0].partitions:
                if partition.partition_index == 0:
                    partition.error_code = ErrorCode.KAFKA_STORAGE_ERROR
        return response

    two.tamper = unreadable
    two.mirror()

    assert len(two.catch_up(index=1)) == 2
    stops(two, "KAFKA_STORAGE_ERROR")


def test_lost_responses_and_another_leader_of_the_target_change_nothing():
    two, count = TwoClusters(target=ready_cluster(3)), 0
    create(two.old, "t")

    def lossy(ask, response):
        nonlocal count
        count += 1
        return None if count % 7 == 0 and type(ask.body) in (AppendMirrorsRequest, FetchRequest) else response

    two.tamper = lossy
    mirror = two.mirror(replicas=3)
    for number in range(60):
        write(two, b"%d" % number)
        two.run(100)
        if number == 30:
            two.target.kill(mirror.topics["t"].copies[0].target_node)

    assert len(two.catch_up()) == 60


def test_memory_is_bounded_while_the_target_does_not_answer(two):
    for _ in range(40):
        write(two, bytes(1000))
    mirror, most = two.mirror(buffer_bytes=8000), 0

    def measured(ask, response):
        nonlocal most
        most = max(most, mirror.held_bytes)
        return None if type(ask.body) is AppendMirrorsRequest and ask.lane == "append" and most < 4000 else response

    two.tamper = measured

    assert len(two.catch_up()) == 42
    assert 0 < most <= 8000


def test_many_small_batches_are_fetched_once(two):
    for _ in range(3000):
        write(two, b"")
    fetched = []

    def measured(ask, response):
        if type(ask.body) is FetchRequest:
            fetched.extend(len(row.records or b"") for it in response.responses for row in it.partitions)
        return response

    two.tamper = measured
    mirror = two.mirror()

    assert two.run(10_000, lambda: mirror.copied_offsets == 3002)
    assert sum(fetched) == mirror.copied_bytes


def test_partitions_at_rest_are_not_named_in_fetches(two):
    two.mirror()
    two.catch_up()
    two.run(2000)
    named = []
    two.tamper = lambda ask, response: named.extend(ask.body.topics if ask.lane == "fetch" else ()) or response
    two.run(5000)

    assert named == []
    assert two.now.wall - two.status().current_ms < 3500


@pytest.mark.parametrize("versions", [{}, {"Fetch": 4, "Metadata": 5, "ListOffsets": 2, "OffsetFetch": 3}])
def test_offsets_of_groups_follow_in_both_directions_and_never_pass_the_copy(two, versions):
    two.versions = versions | {"OffsetForLeaderEpoch": 2, "ListGroups": 2} if versions else {}
    for client in (two.old, two.new):
        exchanges.find(client, "g")
    two.run(500)
    two.mirror(groups=NameFilter(excluded=["other"]))
    exchanges.commit(two.old, "other", "t", 1)

    for offset, copied in ((1, 1), (50, 2), (0, 0)):
        assert exchanges.commit(two.old, "g", "t", offset, metadata="note") == 0
        assert two.run(5000, lambda: exchanges.committed(two.new, "g", "t").committed_offset == copied)  # noqa: B023
    row = exchanges.committed(two.new, "g", "t")
    assert (row.metadata, row.committed_leader_epoch) == ("note", -1)
    assert exchanges.committed(two.new, "other", "t").committed_offset == -1


def test_a_gap_that_takes_several_appends_is_copied():
    source, far = ScriptedMirror(), 5 << 31
    while source.append(source.log().end, source_batch(0), source_batch(far)).end_offset <= far:
        pass

    def without_fillers(ask, response):
        rows = [row for it in response.responses for row in it.partitions] if ask.lane == "fetch" else []
        for row in rows:
            row.records = source_batch(0) + source_batch(far) if row.records else row.records
        return response

    two = TwoClusters(source.cluster)
    two.tamper = without_fillers
    two.mirror()

    assert [offset for offset, _, _ in two.catch_up("copy")] == [0, far]


def test_a_throttled_response_does_not_count_as_caught_up(two):
    def throttled(ask, response):
        if ask.side is Side.SOURCE and type(ask.body) is FetchRequest:
            response.responses, response.throttle_time_ms = (), 100
        return response

    mirror = two.mirror()
    two.catch_up()
    two.tamper, since = throttled, two.now.wall
    two.run(3000)

    assert mirror.current_ms(mirror.topics["t"].copies[0]) <= since


def test_a_new_mirror_continues_the_copy_of_a_replicated_source():
    two = TwoClusters(ready_cluster(3))
    create_assigned(two.source, {"t": (1, 2, 3)})

    for value in (b"first", b"second"):
        two.source.request(1, exchanges.production("t", batch(value)), 12)
        mirror = two.mirror()
        copied = two.catch_up()
        two.kill(mirror)

    assert copied == [(0, b"k", b"first"), (1, b"k", b"second")]
    assert mirror.resets == 0


def test_a_last_batch_with_another_checksum_and_unreadable_records_stops_the_copy(two):
    mirror = two.mirror()
    before = two.catch_up()
    two.kill(mirror)
    write(two, b"later")

    def garbled(request, response):
        if type(request.body) is FetchRequest and (request.side, request.lane) == (Side.SOURCE, "join"):
            other = source_batch(0, 1)
            response.responses[0].partitions[0].records = other[:HEADER_BYTES].ljust(len(other), b"\xff")
        return response

    two.tamper = garbled
    two.mirror()

    stops(two, "its records cannot be compared: record 0 is malformed")
    assert contents(two.target) == before


def test_fetched_records_of_a_partition_that_is_not_in_the_session_are_not_copied(two):
    def with_another_partition(request, response):
        if request.lane == "fetch":
            for topic in response.responses:
                topic.partitions = (PartitionData(partition_index=7, records=source_batch(0, 1, 2)), *topic.partitions)
        return response

    two.tamper = with_another_partition
    two.mirror()

    assert two.catch_up() == [(0, b"k", b"a"), (1, b"k", b"b")]
    assert contents(two.target, index=1) == []
