import pytest

from odradek.core.config.values import parse_broker
from odradek.core.features.groups.context.settings import CONSUMER_SETTINGS
from tests.support.clusters import FakeCluster


def test_the_bounds_hold_for_the_value_of_a_group_and_not_for_that_of_the_broker():
    cluster = FakeCluster({"group.consumer.heartbeat.interval.ms": "100"})
    setting = CONSUMER_SETTINGS.heartbeat_interval_ms
    cluster.set("g", setting.name, "20000")

    assert [cluster.view.setting(group, setting) for group in "gh"] == [15_000, 100]


@pytest.mark.parametrize(("kind", "usable"), [("consumer", "range"), ("share", "simple"), ("streams", "sticky")])
def test_an_assignor_that_cannot_be_loaded_is_named_in_a_warning(kind, usable):
    name = f"group.{kind}.assignors"

    ((warned, why),) = parse_broker({name: f"com.example.Own, {usable}"}).warnings

    assert (warned, why) == (name, f"no class is loaded, so com.example.Own is left out; groups get {usable}")
    assert parse_broker({name: usable}).warnings == ()
