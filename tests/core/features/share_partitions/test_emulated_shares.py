"""Share groups with `emulate.kafka`, each behaviour beside Odradek's own."""

import pytest

from odradek.core.base.notes import EMULATED_HAZARD
from odradek.core.config.shares import ISOLATION
from odradek.core.controller.state.image import BROKER_RESOURCE, GROUP_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.features.share_partitions.aborted_deliveries import RANGES_MAX
from odradek.core.features.share_partitions.dead_letters import EMULATED_RETRIES_MAX, RETRY_MS
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.core.wire.topics import CreatePartitionsRequest, CreatePartitionsTopic
from tests.support.exchanges import alter, booted, coordinating, create, find
from tests.support.sharing import ACCEPT, REJECT, RELEASE, SMALL, Sharer, delivered, fill, positions, queue
from tests.support.transacting import ONE_SHARD, another

both_modes = pytest.mark.parametrize("emulates", [False, True])


def config(emulates=True):
    return ONE_SHARD | {"emulate.kafka": str(emulates).lower()}


def hazards(lab):
    """The first and the last offset of each reported range."""
    return [(note.fields["first"], note.fields["last"]) for note in lab.notes if note.text == EMULATED_HAZARD]


def with_transactions(emulates=True, **settings):
    lab, client, member = queue(config=config(emulates), **settings)
    client.request(coordinating("x", 6, 1))
    return lab, client, member, another(lab, "x")


@both_modes
def test_an_aborted_record_is_delivered_and_reported_only_with_emulation(emulates):
    lab, client, member, producer = with_transactions(emulates)
    resource = DescribeConfigsResource(resource_type=GROUP_RESOURCE, resource_name="g", configuration_keys=(ISOLATION,))
    for value, commit in ((b"a", True), (b"b", False), (b"c", True)):
        producer.write(value)
        assert producer.end(commit) == 0

    assert b"".join(delivered(member.fetch())) == (b"abc" if emulates else b"ac")

    assert hazards(lab) == [(2, 2)] * emulates
    (result,) = client.request(DescribeConfigsRequest(resources=(resource,))).results
    assert result.configs[0].value == ("read_uncommitted" if emulates else "read_committed")


@pytest.mark.parametrize("commit", [False, True])
@pytest.mark.parametrize("leaves", [False, True])
def test_only_the_delivered_records_of_a_transaction_are_reported_and_only_when_it_aborts(commit, leaves):
    lab, client, member, producer = with_transactions()
    other = another(lab, "y")
    producer.write(b"0")
    producer.write(b"1")
    fill(client, 1)
    other.write(b"3")
    producer.write(b"4")
    producer.write(b"5")
    for offset in range(5):
        assert member.take(max_records=1) == [(offset, offset, 1)]
    if leaves:
        member.leave()
    assert hazards(lab) == []

    assert (other.end(), producer.end(commit)) == (0, 0)

    assert hazards(lab) == ([] if commit else [(0, 1), (4, 4)])
    assert not SHARE_PARTITIONS.of(lab.node.broker).open_deliveries


def test_a_retry_of_an_aborted_record_is_not_reported_again():
    lab, _, member, producer = with_transactions()
    producer.write(b"0")
    producer.write(b"1")
    assert member.take(max_records=1) == [(0, 0, 1)]
    assert producer.end(commit=False) == 0

    assert member.take((0, 0, RELEASE)) + member.take() == [(0, 0, 2), (1, 1, 1)]

    assert hazards(lab) == [(0, 0), (1, 1)]


def test_a_group_that_has_chosen_uncommitted_records_is_not_reported():
    lab, _, member, producer = with_transactions(share_isolation_level="read_uncommitted")
    producer.write(b"a")
    assert producer.end(commit=False) == 0

    assert (delivered(member.fetch()), hazards(lab)) == ([b"a"], [])


def test_the_reports_about_one_transaction_are_bounded():
    lab, client, member, producer = with_transactions()
    for _ in range(RANGES_MAX + 1):
        producer.write(b"a")
        fill(client, 1)
        assert member.take()

    assert producer.end(commit=False) == 0

    assert len(hazards(lab)) == RANGES_MAX


@both_modes
def test_a_group_that_is_older_than_its_topic_skips_the_first_records_only_with_emulation(emulates):
    lab, client = booted(config=SMALL | config(emulates))
    find(client, "g")
    member = Sharer(lab, b"")
    assert member.beat("t").error_code == 0
    topic_id = create(client, "t")
    fill(client, 3)
    member = Sharer(lab, topic_id).join()
    assert positions(client) == {("t", 0): (-1, -1) if emulates else (0, 3)}

    assert member.take() == ([] if emulates else [(0, 2, 1)])

    assert hazards(lab) == [(0, 2)] * emulates


def test_a_group_that_is_younger_than_its_topic_skips_without_a_report():
    lab, _, member = queue(3, config=config(), share_auto_offset_reset="latest")

    assert (member.take(), hazards(lab)) == ([], [])


def test_an_added_partition_begins_at_zero_as_on_kafka():
    lab, client, member = queue(config=config(), share_auto_offset_reset="latest")
    client.request(CreatePartitionsRequest(topics=(CreatePartitionsTopic(name="t", count=2, assignments=None),)))
    fill(client, 2, index=1)

    added = Sharer(lab, member.topic_id, "b", indexes=(1,)).join()

    assert (added.take(), hazards(lab)) == ([(0, 1, 1)], [])


@both_modes
@pytest.mark.parametrize("disconnects", [False, True])
def test_a_worker_that_restarts_before_its_first_record_skips_only_with_emulation(emulates, disconnects):
    lab, client, member = queue(1, config=config(emulates), share_auto_offset_reset="latest")
    assert member.take() == []
    member.leave()
    if disconnects:
        member.client.close()
    fill(client, 2)
    skips = emulates and disconnects

    assert Sharer(lab, member.topic_id, "b").join().take() == ([] if skips else [(1, 2, 1)])

    assert hazards(lab) == [(1, 2)] * skips


def test_a_start_offset_lasts_while_the_group_has_another_session():
    lab, client, member = queue(1, config=config(), share_auto_offset_reset="latest")
    other = Sharer(lab, member.topic_id, "b", indexes=(1,)).join()
    other.fetch()
    assert member.take() == []
    member.leave()
    member.client.close()
    fill(client, 2)

    assert Sharer(lab, member.topic_id, "c").join().take() == [(1, 2, 1)]


@both_modes
def test_a_group_that_begins_in_a_transaction_skips_its_first_records_only_with_emulation(emulates):
    settings = {"share_isolation_level": "read_committed", "share_auto_offset_reset": "latest"}
    _, _, member, producer = with_transactions(emulates, **settings)
    producer.write(b"a")
    assert member.take() == []
    producer.write(b"b")
    assert producer.end() == 0

    assert delivered(member.fetch()) == ([b"b"] if emulates else [b"a", b"b"])


@both_modes
def test_finished_records_may_be_acknowledged_again_only_with_emulation(emulates):
    _, client, member = queue(4, config=config(emulates))
    member.take()
    assert member.ack((0, 0, ACCEPT)) == 0
    refused = ErrorCode.INVALID_RECORD_STATE

    assert member.ack((0, 0, REJECT)) == (0 if emulates else refused)
    assert member.ack((9, 9, ACCEPT)) == (ErrorCode.INVALID_REQUEST if emulates else refused)
    assert member.ack((0, 2, RELEASE, ACCEPT, RELEASE)) == (0 if emulates else refused)
    assert member.ack((2, 2, ACCEPT)) == (refused if emulates else 0)
    assert positions(client)["t", 0][0] == (2 if emulates else 1)


@pytest.mark.parametrize(("emulates", "paused", "stops"), [(False, "0", False), (True, "0", True), (True, "1", False)])
def test_a_slow_record_stops_its_partition_only_with_emulation_and_without_our_own_limit(emulates, paused, stops):
    locks = 100
    settings = {"share_partition_max_record_locks": str(locks), "share_partition_max_paused_records": paused}
    _, _, member = queue(locks, 1, config=config(emulates), **settings)
    assert member.take() == [(0, locks - 1, 1)]

    assert member.take((1, locks - 1, ACCEPT)) == ([] if stops else [(locks, locks, 1)])
    assert member.take((0, 0, ACCEPT)) == ([(locks, locks, 1)] if stops else [])


@both_modes
def test_a_dead_letter_is_given_up_only_with_emulation(emulates):
    creates = {"errors.deadletterqueue.auto.create.topics.enable": "true"}
    lab, client, member = queue(1, config=config(emulates) | creates, errors_deadletterqueue_topic_name="dlq.t")
    member.take()
    alter(client, BROKER_RESOURCE, "", topic_policy_name_pattern="t")
    assert member.ack((0, 0, REJECT)) == 0
    lab.sleep((EMULATED_RETRIES_MAX - 1) * RETRY_MS)
    assert positions(client) == {("t", 0): (0, 1)}

    lab.sleep(2 * RETRY_MS)

    assert positions(client) == {("t", 0): (1, 0) if emulates else (0, 1)}


@both_modes
def test_a_letter_for_an_absent_topic_is_dropped_at_once_only_with_emulation(emulates):
    _, client, member = queue(1, config=config(emulates), errors_deadletterqueue_topic_name="dlq.t")
    member.take()
    member.ack((0, 0, REJECT))

    assert positions(client) == {("t", 0): (1, 0) if emulates else (0, 1)}


@both_modes
def test_the_second_retry_is_immediate_only_with_emulation(emulates):
    _, _, member = queue(1, config=config(emulates))
    member.take()
    member.take((0, 0, RELEASE))

    assert member.take((0, 0, RELEASE)) == [(0, 0, 3)] * emulates
