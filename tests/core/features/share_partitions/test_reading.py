"""Logs with offsets that have nothing to deliver: markers, aborted transactions, and gaps of compaction."""

import pytest

from odradek.core.config.shares import ISOLATION
from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from tests.support.compacting import Compacted
from tests.support.exchanges import coordinating, find
from tests.support.sharing import ACCEPT, SMALL, Sharer, acquired, configure, delivered, positions, queue
from tests.support.transacting import ONE_SHARD, another


def drained(member, **fields):
    values = []
    while (data := member.fetch(**fields)).acquired_records:
        values += delivered(data)
        assert member.ack(*[(first, last, ACCEPT) for first, last, _ in acquired(data)]) == 0
    return values


@pytest.mark.parametrize("most", [1, 500])
@pytest.mark.parametrize(
    ("level", "expected", "lag"), [("read_committed", b"ad", 1), ("read_uncommitted", b"abcde", 0)]
)
def test_markers_are_never_acquired_and_aborted_records_only_if_uncommitted_ones_are_read(level, expected, lag, most):
    lab, client, a = queue(config=ONE_SHARD, share_isolation_level=level)
    client.request(coordinating("x", 6, 1))
    x, y = another(lab, "x"), another(lab, "y")
    x.write(b"a")
    y.write(b"b")
    y.write(b"c")
    x.write(b"d")
    assert (y.end(commit=False), x.end()) == (0, 0)
    x.write(b"e")

    assert b"".join(drained(a, max_records=most, share_acquire_mode=1)) == expected

    assert positions(client) == {("t", 0): (7 - lag, lag)}
    assert SHARE_PARTITIONS.of(lab.node.broker).delivered == len(expected)


def test_a_group_reads_committed_records_by_default():
    lab, client, member = queue(config=ONE_SHARD)
    client.request(coordinating("x", 6, 1))
    producer = another(lab, "x")
    resource = DescribeConfigsResource(resource_type=GROUP_RESOURCE, resource_name="g", configuration_keys=(ISOLATION,))
    producer.write(b"aborted")
    assert producer.end(commit=False) == 0
    producer.write(b"committed")
    assert producer.end() == 0

    (result,) = client.request(DescribeConfigsRequest(resources=(resource,))).results

    assert result.configs[0].value == "read_committed"
    assert drained(member) == [b"committed"]


def test_offsets_that_compaction_has_removed_are_skipped():
    topic = Compacted(SMALL).write(*[f"k={number}" for number in range(40)], "other=last").wait()
    find(topic.client, "g")
    configure(topic.client, share_auto_offset_reset="earliest")
    member = Sharer(topic.lab, topic.lab.node.broker.topics["t"].id).join()

    values = drained(member, max_records=1, share_acquire_mode=1)

    assert values[-2:] == [b"39", b"last"]
    assert SHARE_PARTITIONS.of(topic.lab.node.broker).delivered == len(values) < 30
    assert positions(topic.client) == {("t", 0): (41, 0)}
