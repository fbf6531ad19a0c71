"""Sizes of topics, deleting records, and the settings of brokers."""

import pytest

pytestmark = pytest.mark.usefixtures("at_broker")


def test_sizes_of_topics_and_brokers(odradek, name):
    odradek.ok("topic", "create", name, "-p", 2)
    odradek.ok("produce", name, "-p", 1, stdin=b"x" * 5000)

    (whole,) = odradek.ok("topic", "size", name, "-o", "json").objects
    parts = odradek.ok("topic", "size", name, "--partitions", "-o", "json").objects
    assert 5000 < whole["bytes"] == whole["total_bytes"] < 5200
    assert [(one["partition"], one["bytes"]) for one in parts] == [(1, whole["bytes"]), (0, 0)]
    assert odradek.ok("broker", "list", "-o", "json").objects[0]["bytes"] >= whole["bytes"]


def test_records_are_deleted_only_as_far_as_asked(odradek, name):
    odradek.ok("topic", "create", name, "-c", "retention.ms=-1")
    odradek.ok("produce", name, "-f", "%T %v\\n", stdin=b"1000 a\n2000 b\n3000 c\n")

    assert "--execute" in odradek.ok("topic", "delete-records", name, "--before", "end").err
    assert "ends at offset 3" in odradek("topic", "delete-records", name, "--before", 9, "--execute").err
    odradek.ok("topic", "delete-records", name, "--before", "@2", "--execute")
    assert odradek.ok("consume", name, "-e").lines == ["b", "c"]


@pytest.mark.parametrize("options", [(), ("--execute",)])
@pytest.mark.parametrize(("before", "warns"), [("@2200-01-01T00:00:00Z", True), ("@-1s", False), ("end", False)])
def test_deleting_records_warns_of_a_time_in_the_future(odradek, name, before, warns, options):
    odradek.ok("topic", "create", name)

    assert ("in the future" in odradek.ok("topic", "delete-records", name, "--before", before, *options).err) == warns


@pytest.mark.parametrize(("which", "source"), [(0, "DYNAMIC_BROKER"), ("--defaults", "DYNAMIC_DEFAULT_BROKER")])
def test_a_setting_of_brokers_is_set_shown_and_removed(odradek, which, source):
    odradek.ok("broker", "alter", which, "-c", "message.max.bytes=2000000")
    row = ["0", "message.max.bytes", f"{source}_CONFIG", "False", "2000000"]
    assert row in [line.split() for line in odradek.ok("broker", "describe").lines]

    odradek.ok("broker", "alter", which, "--delete-config", "message.max.bytes")
    assert "message.max.bytes" not in odradek.ok("broker", "describe").out
    assert "the live ones are 0" in odradek("broker", "describe", 7).err
