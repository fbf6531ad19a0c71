"""Groups of each type at one broker, some of which cannot be read.  `tests/jvm/test_own_client.py` has real ones."""

from odradek.core.errors import ErrorCode
from odradek.core.wire import commits, consumer_groups, groups, streams
from odradek.io.client import Partition, TopicPartition
from odradek.io.client.admin.groups import Group, Member, Position, groups_at, states_at
from odradek.io.client.admin.lag import lag_of, offsets_in
from odradek.io.client.errors import Unsupported

TYPES = {"old": "Classic", "new": "Consumer", "secret": "Consumer", "gone": "Consumer", "app": "Streams", "x": "Later"}
ERRORS = {"secret": ErrorCode.GROUP_AUTHORIZATION_FAILED, "gone": ErrorCode.GROUP_ID_NOT_FOUND}
TYPES["migrated"], ERRORS["migrated"] = "Consumer", ErrorCode.GROUP_ID_NOT_FOUND  # It became classic after the listing.


class Coordinator:
    """A link to a broker without the API for streams groups."""

    address = "broker:9092"

    def version(self, request, highest=None):
        return 9

    def ask(self, request, highest=None):
        if isinstance(request, groups.ListGroupsRequest):
            rows = [groups.ListedGroup(group_id=n, group_type=kind, group_state="Stable") for n, kind in TYPES.items()]
            return groups.ListGroupsResponse(groups=rows)
        if isinstance(request, groups.DescribeGroupsRequest):
            rows = [groups.DescribedGroup(group_id=n, group_state="Dead" * (n == "gone")) for n in request.groups]
            return groups.DescribeGroupsResponse(groups=rows)
        if isinstance(request, consumer_groups.ConsumerGroupDescribeRequest):
            rows = [consumer_groups.DescribedGroup(group_id=n, error_code=ERRORS.get(n, 0)) for n in request.group_ids]
            return consumer_groups.ConsumerGroupDescribeResponse(groups=rows)
        if isinstance(request, commits.OffsetFetchRequest):
            row = commits.OffsetFetchResponsePartitions(partition_index=0, committed_offset=7)
            topics = (commits.OffsetFetchResponseTopics(name="t", partitions=(row,)),)
            rows = [
                commits.OffsetFetchResponseGroup(group_id=group.group_id, topics=topics) for group in request.groups
            ]
            return commits.OffsetFetchResponse(groups=rows)
        raise Unsupported("the broker does not serve it")


def test_a_group_that_cannot_be_described_costs_only_its_own_row():
    found = states_at(Coordinator())

    assert {name: group.positions for name, group in found.succeeded.items()} == {
        name: {("t", 0): Position(7)} for name in ("old", "new", "app", "x", "migrated")
    }
    assert {name: error.code for name, error in found.errors.items()} == {"secret": ERRORS["secret"]}
    assert [name for name, group in found.succeeded.items() if "members are not known" in group.caveat] == ["app", "x"]
    assert found["x"].group.state == "Stable"
    assert list(groups_at(Coordinator())) == list(found.succeeded)


def test_lag_is_known_only_with_an_offset_and_an_end_and_is_never_negative():
    read, ahead, fresh, offline = (TopicPartition("t", number) for number in range(4))
    busy, idle = Member("a", None, "", "", (read, fresh)), Member("b", None, "", "", ())

    lag = lag_of(
        Group("g", "Stable", "", "", (busy, idle)), {read: 3, ahead: 12, offline: 1}, {read: 10, ahead: 10, fresh: 5}
    )

    assert [(partition_lag.lag, partition_lag.owner) for partition_lag in lag.partitions.values()] == [
        (7, busy),
        (0, None),
        (None, busy),
        (None, None),
    ]
    assert (lag.total, lag.idle) == (7, [idle])


def test_the_lag_of_a_share_group_is_the_number_of_its_unfinished_records():
    positions = {"counted": Position(0, 2), "not counted": Position(4), "no end": Position(1, 2)}

    assert offsets_in(positions, {"counted": 10, "not counted": 10}) == {"counted": 8, "not counted": 4, "no end": 1}


def test_a_replica_that_is_being_added_does_not_make_a_partition_under_replicated():
    partition = Partition(0, 1, (1, 2, 3), (1, 2), 0)

    assert partition.is_under_replicated()
    assert not partition.is_under_replicated(adding=(3,))


def test_a_streams_group_is_described_with_its_assignor():
    class WithStreams(Coordinator):
        def ask(self, request, highest=None):
            if isinstance(request, streams.StreamsGroupDescribeRequest):
                return streams.StreamsGroupDescribeResponse(
                    groups=[streams.DescribedGroup(group_id="app", assignor_name="sticky")]
                )
            return super().ask(request, highest)

    assert states_at(WithStreams())["app"].group.strategy == "sticky"
