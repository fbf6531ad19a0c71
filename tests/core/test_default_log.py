"""At its default level, the log names what was rejected, deleted or reset."""

import struct

import pytest

from odradek.core.base import notes
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.handlers import resets
from odradek.core.features.transactions.verification import TxnVerification
from odradek.core.wire import share_offsets
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.core.wire.sasl import SaslHandshakeRequest
from odradek.core.wire.topics import CreatableTopic, CreateTopicsRequest
from odradek.sim.clients.scripted.requests import group_join
from tests.support.default_log import default_log
from tests.support.exchanges import (
    batch,
    booted,
    commit,
    create,
    delete_records,
    deletion,
    fetch,
    find,
    join_alone,
    produce,
    production,
    request_metadata,
)
from tests.support.lab_cluster import LabCluster
from tests.support.sharing import SMALL, queue
from tests.support.transacting import Transactor, another, with_producer


def lines(lab, text, names):
    return [tuple(line[name] for name in names.split()) for line in default_log(lab, text)]


@pytest.mark.parametrize("acks", [0, -1])
def test_each_rejected_producer_gets_one_line(acks):
    lab, client = booted()
    create(client, "t", cleanup_policy="compact")
    for name in ["noisy"] * 60 + ["quiet"]:
        lab.connect().send(production("t", batch(b"v", key=None), acks=acks), 12, name)

    assert lines(lab, notes.RECORDS_REJECTED, "client_id peer topic error") == [
        (name, "127.0.0.1", "t", "INVALID_RECORD") for name in ("noisy", "quiet")
    ]
    assert "needs a key" in default_log(lab, notes.RECORDS_REJECTED)[0]["why"]


@pytest.mark.interpreted
@pytest.mark.parametrize(
    ("result", "is_logged"),
    [
        (ErrorCode.NOT_COORDINATOR, False),
        (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, False),
        (ErrorCode.COORDINATOR_NOT_AVAILABLE, True),
    ],
)
def test_a_transactional_write_is_retried_without_a_warning_while_its_coordinator_moves(monkeypatch, result, is_logged):
    lab, producer = with_producer(v2=True)
    check = TxnVerification.check

    def check_with_result(verification, leader, *arguments, **options):
        verification.codes[leader] = result
        check(verification, leader, *arguments, **options)

    monkeypatch.setattr(TxnVerification, "check", check_with_result)

    assert producer.produce(b"v") == ErrorCode.NOT_ENOUGH_REPLICAS
    assert bool(default_log(lab, notes.RECORDS_REJECTED)) == is_logged


@pytest.mark.parametrize(
    ("key", "version", "text", "why"),
    [
        (0, 2, notes.REQUEST_NOT_SERVED, "too old: Produce is served in the versions 3 to"),
        (1, 99, notes.REQUEST_NOT_SERVED, "too new"),
        (999, 0, notes.REQUEST_NOT_SERVED, "does not serve"),
        (0, 7, notes.REQUEST_MALFORMED, "cut short"),
    ],
)
def test_a_client_whose_connection_is_closed_is_named(key, version, text, why):
    lab, _ = booted()
    for _ in range(3):
        lab.connect().raw(struct.pack(">hhih", key, version, 1, 3) + b"old")

    (line,) = default_log(lab, text)
    assert line["client_id"] == "old"
    assert why in line["why"]


def test_a_login_on_a_listener_without_sasl_is_named():
    lab, client = booted()
    for _ in range(3):
        client.send(SaslHandshakeRequest(mechanism="PLAIN"), 1, "shop")

    assert lines(lab, notes.SASL_ON_PLAIN_LISTENER, "client_id listener") == [("shop", "PLAINTEXT")]


@pytest.mark.parametrize(
    ("setting", "value", "why"),
    [
        ("auto.create.topics.enable", "false", "auto.create.topics.enable is false"),
        ("default.replication.factor", "3", "Unable to replicate the partition 3 time(s)"),
    ],
)
def test_a_topic_that_is_not_created_is_named_unless_the_client_only_looks_for_it(setting, value, why):
    lab, client = booted(config={setting: value})
    request_metadata(client, "looked-for")
    for _ in range(3):
        request_metadata(client, "wanted", create_missing=True)

    (line,) = default_log(lab, notes.TOPIC_NOT_CREATED)
    assert line["topic"] == "wanted"
    assert why in line["why"]


@pytest.mark.parametrize(("offset", "why"), [(0, "were deleted"), (4, "ends before")])
def test_an_offset_out_of_range_is_named_and_those_at_both_ends_are_not(offset, why):
    lab, client = booted()
    create(client, "t")
    produce(client, "t", batch(b"a", b"b", b"c"))
    delete_records(client, "t", 1)
    for wanted in (1, 3, offset, offset):
        fetch(client, "t", wanted)

    assert lines(lab, notes.FETCH_OUT_OF_RANGE, "topic partition offset start end") == [("t", 0, offset, 1, 3)]
    assert why in default_log(lab, notes.FETCH_OUT_OF_RANGE)[0]["why"]


def test_a_member_without_a_common_protocol_is_named_in_a_line_of_bounded_length():
    lab, client = booted(config=SMALL)
    find(client, "g")
    join_alone(client, "g")
    protocols = {f"{number:0100}": bytes(10) for number in range(50)}
    lab.connect().request(group_join("g", protocols, session_timeout_ms=10_000, rebalance_timeout_ms=20_000), 5)

    (line,) = default_log(lab, notes.PROTOCOLS_INCONSISTENT)
    assert line["group_accepts"] == "consumer:range"
    assert len(line["member_offers"]) < 600


@pytest.mark.parametrize("next_request", [Transactor.end, lambda producer: producer.add(0)], ids=["end", "add"])
def test_a_fenced_producer_is_named_and_its_successor_is_not(next_request):
    lab, fenced = with_producer()
    successor = another(lab, "x")
    successor.write(b"v")
    assert successor.end() == 0
    assert default_log(lab, notes.FENCED_PRODUCER_REFUSED) == []

    next_request(fenced)

    assert lines(lab, notes.FENCED_PRODUCER_REFUSED, "transactional_id") == [("x",)]


def test_a_topic_that_retention_empties_and_one_that_is_deleted_are_named():
    lab, client = booted()
    create(client, "brief", retention_ms="1000")
    create(client, "kept", retention_ms="-1")
    for name in ("brief", "kept"):
        produce(client, name, batch(b"a", b"b"))
    lab.sleep(301_000)
    client.request(deletion("kept"))

    assert lines(lab, notes.EMPTIED_BY_RETENTION, "topic first last retention_ms") == [("brief", 0, 1, 1000)]
    assert lines(lab, "topic deleted", "topic") == [("kept",)]


def test_resets_are_logged_and_the_steady_commits_of_a_consumer_without_a_group_are_not():
    lab, client = booted(config=SMALL)
    create(client, "t")
    find(client, "g")
    for offset in (1, 2, 3, 4, 0):
        commit(client, "g", "t", offset)
    commit(lab.connect(), "g", "t", 9)
    client.request(DeleteGroupsRequest(groups_names=("g", "absent")))

    assert lines(lab, resets.OFFSETS_RESET, "offsets") == [("0:1->2",), ("0:4->0",), ("0:0->9",)]
    assert lines(lab, resets.GROUP_DELETED, "group client_id") == [("g", "lab")]


def test_the_steady_commits_of_a_job_are_no_resets_in_a_group_that_once_had_a_member():
    lab, client = booted(config=SMALL)
    create(client, "t")
    find(client, "g")
    member, generation = join_alone(client, "g")
    commit(client, "g", "t", 1, member=member, generation=generation)
    lab.sleep(11_000)
    for offset in (2, 3, 4, 0):
        assert not commit(client, "g", "t", offset)

    assert lines(lab, resets.OFFSETS_RESET, "offsets") == [("0:1->2",), ("0:4->0",)]


def test_one_connection_can_reset_several_groups_forwards_and_one_group_again_after_it_has_run():
    lab, client = booted(config=SMALL)
    create(client, "t")
    for group in ("g", "h"):
        find(client, group)
        for offset in (1, 2):
            commit(client, group, "t", offset)
    join_alone(lab.connect(), "g")
    lab.sleep(11_000)
    for group in ("g", "h"):
        assert not commit(client, group, "t", 9)

    assert lines(lab, resets.OFFSETS_RESET, "group offsets") == [("g", "0:1->2"), ("h", "0:1->2"), ("g", "0:2->9")]


def test_the_steady_commits_of_a_mirror_for_many_groups_are_no_resets():
    lab, client = booted(config=SMALL)
    create(client, "t")
    groups = [f"g{number}" for number in range(resets.MOVED_GROUPS_MAX + 2)]
    for offset in (1, 2, 3, 4):
        for group in groups:
            find(client, group)
            assert not commit(client, group, "t", offset)

    assert lines(lab, resets.OFFSETS_RESET, "offsets") == [("0:1->2",)] * resets.MOVED_GROUPS_MAX


def test_a_reset_that_is_refused_is_not_logged():
    lab, client = booted(config=SMALL)
    create(client, "t")
    find(client, "g")
    commit(client, "g", "t", 5)
    join_alone(client, "g")

    assert commit(client, "g", "t", 0) != 0
    assert not lab.noted(resets.OFFSETS_RESET)


def test_the_reset_of_a_share_group_is_logged():
    lab, client, member = queue(3)
    member.leave()
    partitions = (share_offsets.AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=2),)
    topic = share_offsets.AlterShareGroupOffsetsRequestTopic(topic_name="t", partitions=partitions)
    client.request(share_offsets.AlterShareGroupOffsetsRequest(group_id="g", topics=(topic,)))

    assert lines(lab, resets.OFFSETS_RESET, "group topic offsets") == [("g", "t", "0:2")]


def test_a_shrunken_isr_is_logged_whether_a_follower_or_the_leader_has_left():
    cluster = LabCluster()
    assert cluster.run(20_000, lambda: cluster.ready)
    topic = CreatableTopic(name="t", num_partitions=3, replication_factor=3)
    cluster.request(1, CreateTopicsRequest(topics=(topic,), timeout_ms=5000))
    cluster.run(1000)
    cluster.kill(3)

    def shrunken():
        return [note.fields for node in (1, 2) for note in cluster.labs[node].notes if note.text == notes.ISR_SHRUNK]

    assert cluster.run(60_000, lambda: sorted(fields["partition"] for fields in shrunken()) == [0, 1, 2])
    assert lines(cluster.labs[1], notes.ISR_SHRUNK, "topic removed") == [("t", [3])]
