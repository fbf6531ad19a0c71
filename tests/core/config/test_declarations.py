"""The rules for all settings, tried on every declaration."""

import pytest

from odradek.core.cluster.advice import NOT_READ, WEAKENED
from odradek.core.config.broker import BROKER
from odradek.core.config.groups import GROUP
from odradek.core.config.setting import ConfigError, ReadBy, Scope
from odradek.core.config.topic import ACCEPTED
from odradek.core.config.values import parse_broker
from odradek.core.controller.state import level
from odradek.core.controller.state.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.settings import TopicSettings, changes_for_copy, left_out
from tests.core.cluster.test_advice import warned
from tests.core.controller.controller_bench import Cluster
from tests.core.controller.test_settings import change, codes, op, replacement, shown
from tests.support.exchanges import alter, booted, creation
from tests.support.lab_cluster import with_dedicated_controller

CHANGEABLE = [
    pytest.param(resource, setting, id=f"{resource[1] or 'cluster'}-{name}")
    for resource, table in (
        ((TOPIC_RESOURCE, "topic"), ACCEPTED),
        ((BROKER_RESOURCE, ""), BROKER),
        ((GROUP_RESOURCE, "group"), GROUP),
    )
    for name, setting in table.items()
    if setting.dynamic or table is GROUP
]
SAFEST_LAST = {
    "durability": ("replicated", "interval", "sync"),
    "durability.interval.ms": ("1000", "200"),
    "log.flush.interval.messages": ("10", "9"),
    "log.flush.interval.ms": ("1000", "200"),
    "min.insync.replicas": ("2", "10"),
    "topic.policy.min.insync.replicas": ("1", "2"),
    "topic.policy.min.replication.factor": ("1", "2"),
    "topic.policy.name.pattern": ("", "shop.+"),
    "unclean.leader.election.enable": ("true", "FALSE"),
}


def one_broker():
    cluster = Cluster(1)
    cluster.commit(cluster.controller.create_topics(creation("topic").topics))
    return cluster


def valid_text(cluster, resource, setting):
    if setting.default is not None:
        return setting.default
    described = shown(cluster, *resource, setting.name).get(setting.name)
    return (described and described.value) or next(iter(setting.choices), "2000")


@pytest.mark.parametrize(("resource", "setting"), CHANGEABLE)
def test_a_setting_is_accepted_from_its_feature_level_on(resource, setting):
    cluster = one_broker()
    text = valid_text(cluster, resource, setting)
    assert setting.level <= level.NEWEST

    for current in (level.OLDEST, level.NEWEST):
        cluster.controller.image.features[level.FEATURE] = current
        (result,) = cluster.controller.incremental_alter_configs(
            [change(*resource, op(setting.name, text))], True
        ).reply
        assert result.error_code == (ErrorCode.NONE if current >= setting.level else ErrorCode.UNSUPPORTED_VERSION)


@pytest.mark.parametrize(("resource", "setting"), CHANGEABLE)
def test_the_old_alter_configs_keeps_what_a_tool_cannot_write_back(resource, setting):
    cluster = one_broker()
    cluster.controller.image.features[level.FEATURE] = cluster.image.features[level.FEATURE] = level.NEWEST
    assert codes(cluster, change(*resource, op(setting.name, valid_text(cluster, resource, setting)))) == [0]
    described = shown(cluster, resource[0], resource[1] or "0", setting.name)[setting.name]

    cluster.commit(cluster.controller.alter_configs([replacement(*resource)], False))

    is_kept = setting.name in cluster.image.settings(*resource)
    assert is_kept == setting.kept_when_replaced
    assert is_kept or not described.read_only


def test_exactly_the_topic_settings_declare_how_they_are_copied():
    assert [name for name, setting in ACCEPTED.items() if setting.copied is None] == []
    assert [name for name, setting in (BROKER | GROUP).items() if setting.copied is not None] == []


def test_a_mirror_copies_or_reports_each_setting_that_does_not_name_brokers():
    source = TopicSettings(dict.fromkeys(ACCEPTED, "1"), tuple(ACCEPTED))
    dropped = ACCEPTED.keys() - changes_for_copy(source, 1, None).keys() - set(left_out(source))
    assert dropped == {f"{side}.replication.throttled.replicas" for side in ("leader", "follower")}


@pytest.mark.parametrize("name", [name for name, setting in BROKER.items() if setting.safer])
def test_a_node_warns_exactly_if_the_cluster_has_a_less_safe_value_than_its_file(name):
    values = SAFEST_LAST[name]
    for rank, in_file in enumerate(values):
        lab, client = booted(config={name: in_file})
        for value in values:
            assert alter(client, BROKER_RESOURCE, "", **{name: value}).error_code == 0
        assert tuple(warning["in_force"] for warning in warned(lab, WEAKENED)) == values[:rank]


@pytest.mark.parametrize("name", [name for name, setting in BROKER.items() if setting.scope is Scope.AGREED])
def test_a_second_broker_does_not_weaken_what_was_set_for_the_first(name):
    cluster = one_broker()
    weakest, *_, safest = SAFEST_LAST[name]
    changes = change(BROKER_RESOURCE, "", op(name, weakest)), change(BROKER_RESOURCE, "0", op(name, safest))
    assert codes(cluster, *changes) == [0, 0]

    cluster.join(1)

    assert cluster.image.settings(BROKER_RESOURCE, "")[name] == safest
    assert name not in cluster.image.settings(BROKER_RESOURCE, "0")


def test_each_setting_in_the_file_of_the_wrong_role_is_named():
    opposites = {"true": "false", "false": "true"}
    misplaced = [
        {name: opposites.get(setting.default, "2000") for name, setting in BROKER.items() if setting.read_by is role}
        for role in (ReadBy.BROKERS, ReadBy.CONTROLLERS)
    ]
    cluster = with_dedicated_controller(1, *misplaced)
    for node, settings in enumerate(misplaced, 1):
        assert {warning["name"] for warning in warned(cluster.labs[node], NOT_READ)} == set(settings)


@pytest.mark.parametrize("name", [name for name, setting in BROKER.items() if setting.refuses_misspelling])
def test_a_misspelled_guarantee_keeps_a_node_from_starting(name):
    with pytest.raises(ConfigError, match=f"did you mean {name}"):
        parse_broker({name + "x": "2"})
