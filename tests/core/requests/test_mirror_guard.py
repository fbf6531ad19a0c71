"""Which clients may change the partitions and settings of a mirrored topic."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.wire import configs
from odradek.core.wire.topics import CreatePartitionsRequest, CreatePartitionsTopic
from tests.support.exchanges import TOPIC, altering, create
from tests.support.two_clusters import TwoClusters, ready_cluster


def adding(*names):
    topics = tuple(CreatePartitionsTopic(name=name, count=2, assignments=None) for name in names)
    return CreatePartitionsRequest(topics=topics, timeout_ms=1000)


def error_codes(two, request, client_id="application", node=1):
    client = two.target.client(node)
    client.send(request, client_id=client_id)
    assert two.target.run(5000, client.responses_waiting)
    response = client.take()
    return [row.error_code for row in getattr(response, "results", None) or response.responses]


def mirrored(nodes=1):
    two = TwoClusters(target=ready_cluster(nodes))
    create(two.old, "t")
    mirror = two.mirror()
    assert two.run(10_000, two.status)
    two.kill(mirror)
    return two


@pytest.mark.parametrize(
    "change",
    [
        adding("t"),
        altering(TOPIC, "t", cleanup_policy="compact"),
        configs.AlterConfigsRequest(
            resources=(configs.AlterConfigsRequestAlterConfigsResource(resource_type=TOPIC, resource_name="t"),)
        ),
    ],
    ids=["partitions", "compaction", "all settings"],
)
def test_an_application_changes_a_copy_only_after_its_promotion(change):
    two = mirrored()
    assert error_codes(two, change) == [ErrorCode.POLICY_VIOLATION]
    assert two.promote(force=True).failure == ""

    assert error_codes(two, change) == [0]


def test_throttles_and_other_topics_are_not_refused():
    two = mirrored()
    create(two.new, "own")

    assert error_codes(two, altering(TOPIC, "t", leader_replication_throttled_replicas="*")) == [0]
    assert error_codes(two, adding("own", "t")) == [0, ErrorCode.POLICY_VIOLATION]


def test_a_mirror_of_release_0_3_0_is_recognized_through_any_broker():
    two = mirrored(3)
    change = altering(TOPIC, "t", delete_retention_ms="5000")

    for node in two.target.labs:
        assert error_codes(two, change, "odradek-cli", node) == [0]
        assert error_codes(two, change, "application", node) == [ErrorCode.POLICY_VIOLATION]
