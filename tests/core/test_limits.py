import attrs
import pytest

from odradek.core.config.values import parse_broker
from odradek.core.kernel.machine_settings import bounded_by
from odradek.core.limits import IDLE_FOREVER_MS, Limits

NARROWED = [
    ("socket.request.max.bytes", "frame_bytes_max", 2000),
    ("connections.max.idle.ms", "idle_ms_max", 2000),
    ("queued.max.request.bytes", "queued_request_bytes", 2000),
    ("fetch.max.bytes", "fetch_bytes_max", 2000),
    ("max.incremental.fetch.session.cache.slots", "fetch_sessions", 7),
]


@pytest.mark.parametrize(("setting", "field", "value"), NARROWED)
def test_a_setting_of_kafka_narrows_the_bound_of_the_code(setting: str, field: str, value: int) -> None:
    found = bounded_by(Limits(), parse_broker({setting: str(value)}))
    assert found == attrs.evolve(Limits(), **{field: value})


@pytest.mark.parametrize(("setting", "field", "value"), NARROWED)
def test_an_explicit_setting_also_widens_a_bound_of_the_code(setting: str, field: str, value: int) -> None:
    small = attrs.evolve(Limits(), **{field: 5})
    assert getattr(bounded_by(small, parse_broker({setting: str(value)})), field) == value


def test_settings_that_say_no_bound_leave_the_bound_of_the_code() -> None:
    config = parse_broker({"queued.max.request.bytes": "-1", "connections.max.idle.ms": "-1"})
    found = bounded_by(Limits(), config)
    assert found.queued_request_bytes == Limits().queued_request_bytes
    assert found.idle_ms_max == IDLE_FOREVER_MS


def test_one_setting_limits_the_silence_in_both_directions() -> None:
    found = bounded_by(Limits(), parse_broker({"connections.max.stall.ms": "90000"}))
    assert (found.partial_grace_ms, found.send_timeout_ms) == (90_000, 90_000)


def test_the_defaults_of_kafka_and_of_the_code_agree() -> None:
    assert bounded_by(Limits(), parse_broker({})) == Limits()


def test_every_bound_is_a_positive_whole_number() -> None:
    for field in attrs.fields(Limits):
        value = getattr(Limits(), field.name)
        assert type(value) is int, field.name
        assert value > 0, field.name


def test_no_single_item_may_use_a_whole_shared_bound() -> None:
    limits = Limits()
    assert limits.group_metadata_bytes_max < limits.group_bytes_max < limits.group_bytes_total
    assert limits.fetch_partitions_max < limits.fetch_session_partitions
    assert limits.partitions_per_request < limits.partitions_max
    assert limits.frame_bytes_max < limits.queued_request_bytes
