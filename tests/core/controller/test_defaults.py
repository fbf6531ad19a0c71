"""These tests check the defaults of brokers by the rules of the topics and groups that inherit them."""

import json

import pytest

from odradek.core.cluster.advice import INVALID_DEFAULTS
from odradek.core.config.values import parse_broker, parse_stored
from odradek.core.controller.state import level
from odradek.core.controller.state.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from odradek.core.controller.state.records import ConfigRecord, FeatureLevelRecord
from odradek.core.controller.topics.defaults import CLUSTER, violations, violations_in_force
from odradek.core.controller.topics.settings import DELETE, SET
from odradek.core.errors import ErrorCode
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.core.wire.topics import CreatableTopic
from tests.core.controller.test_settings import change, op
from tests.support.exchanges import creation
from tests.support.lab_cluster import LabCluster

BUCKET = {"remote.storage.url": "file:///bucket"}
TOTAL, LOCAL, LAG = "log.retention.ms", "log.local.retention.ms", "log.remote.copy.lag.ms"
MIN_LAG, MAX_LAG = "log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"
SHORT_SESSION = {"group.consumer.session.timeout.ms": "3000"}
UNRELATED = {"message.max.bytes": "2000000"}
OWNERS = pytest.mark.parametrize("owner", [CLUSTER, "0", "1"], ids=["cluster", "controller", "other broker"])


@pytest.mark.parametrize(
    "file",
    [
        *({f"group.{kind}.session.timeout.ms": "5000"} for kind in ("consumer", "share", "streams")),
        {"group.share.heartbeat.interval.ms": "45000"},
        {"group.min.session.timeout.ms": "8", "group.max.session.timeout.ms": "7"},
        {"group.streams.rack.aware.assignment.tags": "zone,zone"},
        {MIN_LAG: "6", MAX_LAG: "5"},
        {MAX_LAG: "0"},
        {"log.cleaner.min.cleanable.ratio": "1.5"},
        {"compression.gzip.level": "0"},
        {LOCAL: "-1"},
        {LOCAL: "6", TOTAL: "5"},
        {"log.local.retention.bytes": "6", "log.retention.bytes": "5"},
        {LAG: "6", LOCAL: "5"},
    ],
    ids=str,
)
def test_a_default_that_a_topic_or_group_could_not_have_is_named(file):
    (violation,) = violations(parse_broker(BUCKET | file))

    assert all(name in violation.names and name in violation.message for name in file)


@pytest.mark.parametrize(
    "file",
    [
        BUCKET,
        {LOCAL: "6", TOTAL: "5"},
        BUCKET | {LOCAL: "5", TOTAL: "5", LAG: "5", MIN_LAG: "5", MAX_LAG: "5"},
        BUCKET | {"log.cleanup.policy": "compact", TOTAL: "-7", "log.retention.bytes": "0"},
        {"group.consumer.session.timeout.ms": "101", "group.consumer.heartbeat.interval.ms": "100"},
        {"group.streams.num.standby.replicas": "3"},
        {"group.min.session.timeout.ms": "7", "group.max.session.timeout.ms": "7"},
    ],
    ids=str,
)
def test_defaults_that_work_are_allowed_even_outside_the_bounds_for_groups(file):
    assert violations(parse_broker(file)) == []


def test_the_settings_of_a_lost_cluster_are_read_even_with_a_retention_of_zero():
    assert parse_stored({"log.retention.hours": "0"}).log_retention_ms == 0


# Changes --------------------------------------------------------------------------------------------------------------


@pytest.fixture
def cluster(cluster_of):
    made = cluster_of(2, parse_broker(BUCKET | {TOTAL: "100"}))
    made.image.apply(FeatureLevelRecord(name=level.FEATURE, feature_level=level.NEWEST))
    made.commit(made.controller.create_topics([CreatableTopic(name="t", num_partitions=1, replication_factor=1)]))
    return made


def resource(owner, values, kind=BROKER_RESOURCE):
    """Return a change of these settings. A value of None deletes its setting."""
    return change(kind, owner, *[op(name, text, DELETE if text is None else SET) for name, text in values.items()])


def refusal(cluster, owner, values, kind=BROKER_RESOURCE):
    """Change settings, and return the error message, or None. A dry run must have the same result."""
    resources = [resource(owner, values, kind)]
    dry_run = cluster.controller.incremental_alter_configs(resources, True).reply
    (result,) = cluster.commit(cluster.controller.incremental_alter_configs(resources, False))
    assert dry_run == (result,)
    return result.error_message


def store(cluster, owner, values, kind=BROKER_RESOURCE):
    """Store settings unchecked, as an earlier release has done."""
    for name, text in values.items():
        cluster.image.apply(ConfigRecord(resource_type=kind, resource_name=owner, name=name, value=text))


def reported(cluster):
    return [violation.names for violation in violations_in_force(cluster.controller.config(), cluster.image)]


@OWNERS
@pytest.mark.parametrize("values", [{TOTAL: "0"}, {LOCAL: "101"}, {LAG: "101"}, {MIN_LAG: "6", MAX_LAG: "5"}], ids=str)
def test_a_change_that_breaks_a_rule_is_refused(cluster, owner, values):
    assert next(iter(values)) in refusal(cluster, owner, values)
    assert not values.keys() & cluster.image.settings(BROKER_RESOURCE, owner).keys()


def test_a_single_topic_may_have_a_retention_of_zero(cluster):
    assert refusal(cluster, "t", {"retention.ms": "0"}, TOPIC_RESOURCE) is None


@OWNERS
def test_a_value_cannot_be_deleted_if_its_fallback_breaks_a_rule(cluster, owner):
    assert refusal(cluster, owner, {TOTAL: "300", LOCAL: "200"}) is None

    assert f"{LOCAL}=200 and {TOTAL}=100" in refusal(cluster, owner, {TOTAL: None})
    assert refusal(cluster, owner, {TOTAL: None, LOCAL: None}) is None


def test_a_change_for_the_cluster_must_fit_the_settings_of_every_broker(cluster):
    assert refusal(cluster, "1", {LOCAL: "50"}) is None

    assert "broker 1" in refusal(cluster, CLUSTER, {TOTAL: "49"})
    assert refusal(cluster, CLUSTER, {TOTAL: "50"}) is None


def test_the_resources_of_one_request_must_fit_each_other(cluster):
    resources = [resource("1", {LOCAL: "50"}), resource(CLUSTER, {TOTAL: "49"})]

    results = cluster.controller.incremental_alter_configs(resources, False).reply

    assert [result.error_code for result in results] == [ErrorCode.NONE, ErrorCode.INVALID_REQUEST]


@OWNERS
def test_stored_violations_allow_other_changes_and_are_corrected_one_at_a_time(cluster, owner):
    store(cluster, owner, {TOTAL: "0", LOCAL: "50", LAG: "70", MAX_LAG: "0", "compression.gzip.level": "0"})

    for values in (UNRELATED, {TOTAL: "40"}, {LOCAL: "30"}, {MAX_LAG: None}, {"compression.gzip.level": "1"}):
        assert refusal(cluster, owner, values) is None, values
    assert refusal(cluster, owner, {LAG: "71"})
    assert refusal(cluster, owner, {LAG: "30"}) is None
    assert reported(cluster) == []


@pytest.mark.parametrize("owners", [(CLUSTER, "0"), ("0", CLUSTER)])
def test_a_retention_of_zero_in_two_layers_is_reported_until_both_are_corrected(cluster, owners):
    for owner in owners:
        store(cluster, owner, {TOTAL: "0"})

    for owner in owners:
        assert reported(cluster) == [(TOTAL,)]
        assert refusal(cluster, owner, {TOTAL: None}) is None
    assert reported(cluster) == []


def test_a_broker_cannot_fall_back_on_a_stored_retention_of_zero(cluster):
    store(cluster, CLUSTER, {TOTAL: "0"})
    assert refusal(cluster, "0", {TOTAL: "5"}) is None

    assert reported(cluster) == [(TOTAL,)]
    assert "erases" in refusal(cluster, "0", {TOTAL: None})


def test_a_topic_that_inherits_a_violation_can_be_changed_but_not_made_worse(cluster):
    assert refusal(cluster, "t", {"remote.storage.enable": "true"}, TOPIC_RESOURCE) is None
    store(cluster, CLUSTER, {LOCAL: "200"})

    assert refusal(cluster, "t", {"max.message.bytes": "2000000"}, TOPIC_RESOURCE) is None
    assert "local.retention.ms" in refusal(cluster, "t", {"retention.ms": "99"}, TOPIC_RESOURCE)


def test_a_group_with_a_stored_violation_can_be_changed_but_not_made_worse(cluster):
    store(cluster, "g", {"consumer.heartbeat.interval.ms": "50000"}, GROUP_RESOURCE)

    assert refusal(cluster, "g", {"share.auto.offset.reset": "earliest"}, GROUP_RESOURCE) is None
    assert "greater than" in refusal(cluster, "g", {"consumer.session.timeout.ms": "46000"}, GROUP_RESOURCE)


# Starts ---------------------------------------------------------------------------------------------------------------


def halts(nodes):
    """Let the cluster run, end the processes that halt, and return their messages by node id."""
    messages = {}
    while nodes.labs and nodes.run(20_000, lambda: any(lab.halted for lab in nodes.labs.values())):
        for node, lab in list(nodes.labs.items()):
            if lab.halted:
                messages[node] = lab.halted
                nodes.kill(node)
    return messages


@pytest.mark.parametrize(
    ("count", "roles", "refused"), [(1, {}, [1]), (3, {}, [1, 2, 3]), (2, {1: "controller", 2: "broker"}, [2])]
)
def test_no_broker_of_a_new_cluster_starts_until_its_file_is_corrected(count, roles, refused):
    nodes = LabCluster(count, roles, **SHORT_SESSION)

    for _ in range(2):
        messages = halts(nodes)
        assert sorted(messages) == refused
        assert all("session.timeout.ms=3000 and group.consumer.heartbeat" in text for text in messages.values())
        for node in refused:
            nodes.up(node)
    nodes.more = {}
    for node in refused:
        nodes.kill(node)
        nodes.up(node)

    assert nodes.run(30_000, lambda: nodes.ready)


@pytest.mark.parametrize(("count", "loses_disk"), [(1, False), (3, False), (3, True)])
def test_a_node_of_an_existing_cluster_starts_and_reports_its_file(count, loses_disk):
    nodes = LabCluster(count)
    assert nodes.run(30_000, lambda: nodes.ready)
    nodes.kill(1)
    if loses_disk:
        nodes.files[1].clear()
    nodes.node_settings[1] = SHORT_SESSION
    lab = nodes.up(1)

    assert nodes.run(30_000, lambda: nodes.ready)
    (text,) = json.loads(bytes(nodes.request(1, DescribeNodeStateRequest()).state))["invalid_defaults"]
    assert "group.consumer.session.timeout.ms=3000" in text
    assert [note.text for note in lab.notes].count(INVALID_DEFAULTS) == 1


def test_a_further_broker_with_the_same_file_joins_a_cluster_that_has_topics():
    nodes = LabCluster(2, {2: "broker"}, own={2: SHORT_SESSION})
    nodes.kill(2)
    assert nodes.run(30_000, lambda: nodes.ready)
    nodes.request(1, creation("t"))

    nodes.up(2)

    assert nodes.run(30_000, lambda: nodes.ready)
