"""Share groups with `emulate.kafka`, each behaviour beside Odradek's own."""

import pytest

from odradek.core.base.notes import EMULATED_HAZARD
from odradek.core.config.shares import ISOLATION
from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.features.share_partitions.aborted_deliveries import RANGES_MAX
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from tests.support.exchanges import coordinating
from tests.support.sharing import RELEASE, delivered, fill, queue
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
