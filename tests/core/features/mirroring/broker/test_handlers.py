"""Mirrored topics: generations, appends, resets, reports and rights."""

import pytest

from odradek.core.controller.state import records as r
from odradek.core.controller.state.image import Image
from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.key import MIRRORING
from odradek.core.limits import Limits
from odradek.core.security.acl import Permission
from odradek.core.wire import mirrors as w
from odradek.core.wire.topics import CreatePartitionsRequest, CreatePartitionsTopic
from tests.support.exchanges import batch, creation, deletion, fetching
from tests.support.mirrored import TOPIC, ScriptedMirror, source_batch
from tests.support.secured import SETTINGS, acl, as_user, grant


def test_a_mirrored_topic_has_the_offsets_of_its_source_and_is_closed_to_producers():
    mirror = ScriptedMirror(3)
    position = mirror.append(0, source_batch(0, 1), source_batch(5, 7), fill_to=10)
    assert (position.error_code, position.end_offset, position.high_watermark) == (0, 10, 10)
    assert mirror.offsets() == [0, 1, 5, 7]
    for _ in range(3):  # The later ones take the short way of repeated requests.
        refused = mirror.produce(batch(b"x"))
        assert refused.error_code == ErrorCode.POLICY_VIOLATION
        assert "odradek mirror promote" in refused.error_message
    assert [mirror.log(node).end for node in (1, 2, 3)] == [10, 10, 10]


def test_a_newer_generation_fences_the_older_also_across_a_deletion():
    mirror = ScriptedMirror()
    first = mirror.generation
    assert mirror.attach().generation == first
    assert mirror.attach(owner=b"2" * 16, generation=first).generation == first + 1
    assert mirror.attach(generation=first).error_code == ErrorCode.PRODUCER_FENCED
    mirror.request(deletion(TOPIC))
    assert mirror.attach().generation == first + 2
    for generation, code in ((first, ErrorCode.PRODUCER_FENCED), (first + 3, ErrorCode.UNKNOWN_LEADER_EPOCH)):
        mirror.generation = generation
        assert mirror.append(0, source_batch(0)).error_code == code
    assert mirror.log().end == 0


def test_an_empty_log_begins_at_any_offset_and_stays_there_after_a_restart():
    mirror, start = ScriptedMirror(attach=False), 1 << 50
    mirror.attach(partitions=(w.MirrorStart(start_offset=start),))
    assert mirror.append(start).end_offset == start
    mirror.cluster.kill(1)
    mirror.start(1)
    assert not mirror.append(start, source_batch(start)).error_code
    assert mirror.offsets() == [start]


@pytest.mark.parametrize("start", [0, 2, 100])
def test_a_reset_reaches_a_replica_that_was_away_until_after_the_promotion(start):
    mirror = ScriptedMirror(3)
    mirror.append(0, source_batch(0, 1), source_batch(2, 3))
    away = mirror.followers[0]
    mirror.cluster.kill(away)
    mirror.cluster.run(40_000)
    delayed = mirror.appending(start, source_batch(start))
    mirror.reset(start)
    assert mirror.request(delayed, mirror.leader).topics[0].partitions[0].error_code == 45
    assert not mirror.append(start, source_batch(start + 1), source_batch(start + 9)).error_code
    mirror.resets -= 1
    mirror.reset(start)  # A repetition.
    mirror.promote()
    mirror.start(away)
    mirror.cluster.run(2_000)
    assert mirror.offsets() == [start + 1, start + 9]
    assert len({(log.start, log.end, log.size, log.epochs.at(start)) for log in map(mirror.log, (1, 2, 3))}) == 1


def test_a_log_that_retention_emptied_does_not_go_back_to_its_last_reset():
    mirror = ScriptedMirror()
    mirror.reset(10)
    mirror.append(10, source_batch(10, 11))
    mirror.append(12, source_start=12)
    mirror.cluster.run(400_000)
    mirror.cluster.kill(1)
    mirror.start(1)
    assert (mirror.log().start, mirror.log().end) == (12, 12)


def test_the_epoch_of_the_source_survives_an_election_and_is_not_in_the_log():
    mirror = ScriptedMirror(3)
    batches = [source_batch(offset, epoch=1000 + offset) for offset in range(40)]
    assert mirror.append(0, *batches).source_epoch == 1039
    mirror.cluster.kill(mirror.leader)
    assert mirror.append(w.ANY).source_epoch == 1039
    assert mirror.log().latest_epoch == 1
    assert mirror.append(40, source_batch(40, epoch=1039)).source_epoch == 1039


def test_the_epoch_of_batches_that_an_election_removed_is_forgotten():
    mirror = ScriptedMirror(3, min_insync_replicas="2")
    mirror.append(0, source_batch(0, epoch=5))
    town, old = mirror.cluster, mirror.leader
    town.client(old).send(mirror.appending(1, source_batch(1, epoch=6)))
    stored = MIRRORING.of(town.labs[old].node.broker).stored
    partition = town.labs[old].node.broker.local_leader(TOPIC, 0).partition
    assert town.run(1000, lambda: stored(partition).source_epochs[-1].source_epoch == 6)
    town.kill(old)
    position = mirror.append(w.ANY)
    assert (position.end_offset, position.source_epoch) == (1, 5)
    assert mirror.append(1, source_batch(1, epoch=5)).source_epoch == 5


def test_a_report_is_shown_and_the_time_of_a_compacted_copy_outlives_its_leader():
    mirror = ScriptedMirror(3, attach=False)
    mirror.attach({"cleanup.policy": "compact", "delete.retention.ms": "8000"})
    mirror.append(0, source_batch(0), source_end=9, current_ms=5000)
    mirror.append(w.ANY, current_ms=5999, problem="x" * 1000)
    (status,) = mirror.described().partitions
    assert (status.high_watermark, status.source_end, status.current_ms, status.problem) == (1, 9, 5999, "x" * 255)
    mirror.cluster.kill(mirror.leader)
    (status,) = mirror.described().partitions
    assert (status.source_end, status.current_ms, status.reported_ms) == (9, 5000, -1)
    mirror.reset(0)
    assert mirror.append(w.ANY, resets=0, current_ms=7000).current_ms == -1


def test_new_partitions_are_mirrored_and_a_long_description_comes_in_pages():
    mirror = ScriptedMirror()
    request = CreatePartitionsRequest(topics=(CreatePartitionsTopic(name=TOPIC, count=1100, assignments=None),))
    client = mirror.cluster.client(1)
    client.send(request, client_id=w.CLIENT_IDS[0])
    assert mirror.cluster.run(70_000, client.responses_waiting)
    assert not mirror.append(0, source_batch(3), partition_index=1099).error_code
    first = mirror.request(w.DescribeMirrorsRequest(with_partitions=True))
    rest = {"first_topic": first.next_topic, "first_partition": first.next_partition}
    second = mirror.request(w.DescribeMirrorsRequest(with_partitions=True, **rest))
    rows = [*first.topics[0].partitions, *second.topics[0].partitions]
    assert ([row.partition_index for row in rows], rows[-1].end_offset) == (list(range(1100)), 4)
    assert second.next_topic is None
    mirror.promote()
    assert mirror.described().state == w.PROMOTED


def test_many_batches_are_appended_in_turns():
    mirror = ScriptedMirror()
    lab = mirror.cluster.labs[1]
    lab.gives_turns = False
    client = mirror.cluster.client(1)
    client.send(mirror.appending(0, *[source_batch(offset, epoch=-1) for offset in range(5000)]))
    assert 0 < mirror.log().end < 5000
    lab.gives_turns = True
    assert mirror.cluster.run(1000, client.responses_waiting)
    assert client.take().topics[0].partitions[0].end_offset == 5000


def test_a_snapshot_of_the_metadata_has_the_mirrors():
    mirror = ScriptedMirror()
    mirror.reset(7)
    mirror.append(7, source_batch(7, epoch=4))
    image = mirror.cluster.labs[1].node.broker.metadata.image
    again = Image(image.cluster_id)
    for record in image.records():
        again.apply(r.decode(r.encode(record)))
    assert again.mirrors == image.mirrors == image.copy().mirrors
    assert again.mirrors.partitions


def test_a_client_sees_only_the_mirrors_that_it_may_describe():
    mirror = ScriptedMirror(**SETTINGS)
    mirror.attach(name="secret")
    grant(mirror.cluster.client(1), acl(f"DESCRIBE TOPIC {TOPIC}"))
    seen = as_user(mirror.cluster.client(1)).request(w.DescribeMirrorsRequest())
    assert [topic.name for topic in seen.topics] == [TOPIC]


@pytest.mark.parametrize("is_denied", [False, True])
def test_a_mirror_deletes_records_unless_an_acl_denies_that(is_denied):
    mirror = ScriptedMirror(**SETTINGS)
    mirror.append(0, source_batch(0), source_batch(1))
    denials = [acl(f"DELETE TOPIC {TOPIC}", permission=Permission.DENY)] if is_denied else []
    grant(mirror.cluster.client(1), *(f"{right} TOPIC {TOPIC}" for right in ("CREATE", "ALTER", "WRITE")), *denials)
    user = as_user(mirror.cluster.client(1))

    user.request(mirror.appending(2, source_batch(2), source_start=1))
    assert mirror.offsets() == ([0, 1, 2] if is_denied else [1, 2])

    reset = w.MirrorChange(name=TOPIC, operation=w.RESET, generation=mirror.generation, partitions=(w.MirrorStart(),))
    (result,) = user.request(w.AlterMirrorsRequest(topics=(reset,))).topics
    mirror.cluster.run(1000)
    assert result.error_code == (ErrorCode.TOPIC_AUTHORIZATION_FAILED if is_denied else 0)
    assert mirror.offsets() == ([0, 1, 2] if is_denied else [])


def test_an_append_in_progress_writes_nothing_to_a_new_topic_of_the_same_name():
    mirror = ScriptedMirror()
    client = mirror.cluster.client(1)
    client.send(mirror.appending(0, source_batch(0, epoch=5)))  # It waits for the checkpoint of this epoch.
    assert not client.responses_waiting()

    mirror.cluster.client(1).send(deletion(TOPIC))
    mirror.cluster.client(1).send(creation(TOPIC))

    assert mirror.cluster.run(1000, client.responses_waiting)
    assert client.take().topics[0].partitions[0].error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert mirror.offsets() == []


def test_an_append_beyond_the_limit_of_waiting_requests_writes_nothing_and_can_be_repeated():
    mirror = ScriptedMirror(limits=Limits(parked_requests=5))
    for _ in range(5):
        mirror.cluster.client(1).send(fetching(TOPIC, (0, 0), wait_ms=500), 12)

    assert mirror.append(0, source_batch(0)).error_code == ErrorCode.REQUEST_TIMED_OUT
    mirror.cluster.run(1000)
    assert mirror.offsets() == []

    assert mirror.append(0, source_batch(0)).error_code == 0
    assert mirror.offsets() == [0]
