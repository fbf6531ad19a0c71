"""A numeric setting that a node describes is in force, whether it is below or above the built-in value."""

import ast
from pathlib import Path

import pytest

import odradek.core
from odradek.core.config.authentication import AUTHENTICATION, ListenerSettings
from odradek.core.config.broker import BROKER
from odradek.core.config.setting import ConfigError, ConfigType, default, read
from odradek.core.config.topic import TOPIC
from odradek.core.config.values import parse_broker
from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.kernel.machine_settings import REPLACED_LIMITS, bounded_by
from odradek.core.limits import Limits
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from tests.support.exchanges import alter, batch, booted, create, fetch, fetched_records, produce

NUMBERS = (ConfigType.SHORT, ConfigType.INT, ConfigType.LONG, ConfigType.DOUBLE)
FIELDS = parse_broker({})._fields
NUMERIC = {name: row for name, row in BROKER.items() if row.type in NUMBERS and row.field in FIELDS}
del NUMERIC["node.id"]

COMBINED = {
    "broker.heartbeat.interval.ms": "only the checks of the watchdog have a lowest interval",
    "log.trash.ms": "only the interval of the checks is bounded",
    "segment.bytes": "only the batches and the history of coordinators are sized by it",
    "delete.retention.ms": "only the resulting time is bounded, far in the future",
    "group.max.size": "the setting raises the built-in bound",
}
"""The settings that the code passes to `min` or `max` with a built-in bound, and why they are in force nonetheless."""


def described(client, name):
    resource = DescribeConfigsResource(resource_type=BROKER_RESOURCE, resource_name="0", configuration_keys=(name,))
    (entry,) = client.request(DescribeConfigsRequest(resources=(resource,))).results[0].configs
    return entry.value


def accepted_configs(name):
    """Yield the text and the configuration of each valid value among some far below and far above the default."""
    row = NUMERIC[name]
    usual = max(default(row) or 0, 0)
    for value in dict.fromkeys((0, 1, usual // 2, usual + 1, 3 * usual, row.maximum or 1)):
        try:
            yield str(value), parse_broker({name: str(value)})
        except ConfigError:
            continue


@pytest.mark.parametrize("name", NUMERIC)
def test_a_value_is_in_force_or_the_node_reports_another(name):
    tried = list(accepted_configs(name))
    assert tried
    for text, config in tried:
        value = getattr(config, NUMERIC[name].field)
        assert (value == float(text) or str(value) == text) != (name in dict(config.adjusted)), text
        assert read(NUMERIC[name], config.properties[name]) == value
        limits = bounded_by(Limits(), config)
        assert bounded_by(limits, config) == limits
        if value > 0:
            assert all(getattr(limits, field) == value for field in REPLACED_LIMITS.get(name, ()))


@pytest.mark.parametrize("name", [name for name, row in AUTHENTICATION.items() if row.type in NUMBERS])
@pytest.mark.parametrize("prefix", ["", "listener.name.plaintext."])
def test_a_number_for_logins_is_read_as_it_is_written(name, prefix):
    row = AUTHENTICATION[name]
    for value in (row.minimum, row.maximum or 2**31 - 1):
        settings = ListenerSettings({prefix + name: str(value)}, "PLAINTEXT")
        assert settings[name] == value


def test_no_built_in_bound_silently_caps_a_setting():
    settings = {row.field: name for name, row in NUMERIC.items()}
    settings |= {row.field: name for name, row in TOPIC.items() if row.type in NUMBERS}
    combined = set()
    for path in Path(odradek.core.__file__).parent.rglob("*.py"):
        source = path.read_text()
        if "config." not in source:
            continue
        for call in ast.walk(ast.parse(source)):
            if isinstance(call, ast.Call) and getattr(call.func, "id", "") in ("min", "max"):
                texts = [ast.unparse(argument) for argument in call.args]
                if any("limits." in text or text.isupper() for text in texts):
                    fields = [node.attr for node in ast.walk(call) if isinstance(node, ast.Attribute)]
                    combined |= {settings[field] for field in fields if field in settings}
    assert combined == set(COMBINED)


@pytest.mark.parametrize(
    ("name", "text", "in_force"),
    [
        ("log.cleaner.io.buffer.load.factor", "1", "0.95"),
        ("log.cleaner.backoff.ms", "0", "10"),
        ("replica.fetch.wait.max.ms", "0", "1"),
    ],
)
def test_a_value_without_effect_is_described_as_the_one_in_force(name, text, in_force):
    lab, client = booted(config={name: text})
    assert described(client, name) == in_force
    assert name in dict(lab.node.broker.config.adjusted)


def test_a_raised_size_of_records_raises_that_of_their_batches_unless_that_is_set_too():
    records, batches = "max.decompressed.message.bytes", "limits.decompressed.batch.bytes"
    lab, client = booted(config={records: "200000000"})
    assert lab.node.limits.decompressed_bytes_max == int(described(client, batches)) == 200_000_000

    _, client = booted(config={records: "200000000", batches: "1000"})
    assert described(client, records) == "1000"


@pytest.mark.parametrize("name", ["group.max.size", "group.consumer.max.size", "group.streams.max.size"])
def test_a_raised_size_of_groups_raises_the_built_in_one(name):
    assert bounded_by(Limits(), parse_broker({name: "50000"})).group_members_max == 50_000


@pytest.mark.parametrize("name", ["socket.request.max.bytes", "replica.fetch.response.max.bytes"])
def test_followers_can_receive_what_a_raised_setting_allows(name):
    assert bounded_by(Limits(), parse_broker({name: str(2**30)})).answer_frame_bytes_max > 2**30


def test_a_raised_fetch_size_returns_more_records():
    _, client = booted(config={"fetch.max.bytes": "100000"}, limits=Limits(fetch_bytes_max=2000))
    create(client, "t")
    for _ in range(10):
        produce(client, "t", batch(bytes(1000)))
    assert len(fetched_records(fetch(client, "t", 0))) == 10


@pytest.mark.parametrize("is_dynamic", [False, True])
@pytest.mark.parametrize(
    ("settings", "admitted"),
    [
        ({}, 5),
        ({"max.connections": "12"}, 10),
        ({"listener.name.plaintext.max.connections": "12"}, 10),
        ({"max.connections.per.ip": "100"}, 6),
        ({"max.connections": "12", "max.connections.per.ip.overrides": "127.0.0.1:11"}, 11),
        ({"max.connections": "100", "max.connections.per.ip": "100"}, 20),
    ],
)
def test_a_limit_on_connections_replaces_the_built_in_one_up_to_the_limit_on_files(settings, admitted, is_dynamic):
    limits = Limits(connections_max=6, connections_per_host=5, connections_ceiling=20)
    lab, client = booted(config={} if is_dynamic else settings, limits=limits)
    if is_dynamic:
        assert not alter(client, BROKER_RESOURCE, "0", **settings).error_code
    clients = [client, *[lab.connect() for _ in range(30)]]
    lab.sleep(3000)
    assert sum(not client.is_closed for client in clients) == admitted
