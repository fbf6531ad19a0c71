"""Sizes of topics, deleting records, and the settings of brokers."""

import pytest

from odradek.io.client import TopicPartition

pytestmark = pytest.mark.usefixtures("at_broker")


def test_sizes_of_topics_and_brokers(odradek, name):
    odradek.ok("topic", "create", name, "-p", 2)
    odradek.ok("produce", name, "-p", 1, stdin=b"x" * 5000)

    (whole,) = odradek.ok("topic", "size", name, "-o", "json").objects
    parts = odradek.ok("topic", "size", name, "--partitions", "-o", "json").objects
    assert 5000 < whole["bytes"] == whole["total_bytes"] < 5200
    assert [(part["partition"], part["bytes"]) for part in parts] == [(1, whole["bytes"]), (0, 0)]
    assert odradek.ok("broker", "list", "-o", "json").objects[0]["bytes"] >= whole["bytes"]


def test_records_are_deleted_only_as_far_as_asked(odradek, name):
    odradek.ok("topic", "create", name, "-c", "retention.ms=-1")
    odradek.ok("produce", name, "-f", "%T %v\\n", stdin=b"1000 a\n2000 b\n3000 c\n")

    assert "--execute" in odradek.ok("topic", "delete-records", name, "--before", "end").err
    assert "ends at offset 3" in odradek("topic", "delete-records", name, "--before", 9, "--execute").err
    odradek.ok("topic", "delete-records", name, "--before", "@2", "--execute")
    assert odradek.ok("consume", name, "-e").lines == ["b", "c"]


def test_a_time_in_the_future_deletes_no_records(odradek, at_broker, name):
    odradek.ok("produce", name, stdin=b"kept\n")

    assert odradek("topic", "delete-records", name, "--before", "@2200-01-01T00:00:00Z", "--execute").code == 1
    assert odradek.ok("consume", name, "-e").lines == ["kept"]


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


@pytest.mark.parametrize("options", [(), ("--execute",)])
def test_a_compacted_topic_is_refused_with_its_cause_already_in_the_preview(odradek, name, options):
    odradek.ok("topic", "create", name, "-c", "cleanup.policy=compact")
    odradek.ok("produce", name, "-K", ":", stdin=b"tea:3\n")

    refused = odradek("topic", "delete-records", name, "--before", "end", *options)

    assert (refused.code, refused.out) == (1, "")
    assert f"topic {name}: it has cleanup.policy=compact" in refused.err
    assert "This deletes" not in refused.err


@pytest.mark.parametrize("policy", ["", "compact,delete"])
def test_the_records_of_any_other_policy_are_deleted_beside_a_compacted_topic(odradek, name, policy):
    odradek.ok("topic", "create", f"{name}-compacted", "-c", "cleanup.policy=compact")
    odradek.ok("topic", "create", name, "-c", f"cleanup.policy={policy}")
    odradek.ok("produce", name, "-K", ":", stdin=b"tea:3\nrum:4\n")

    assert odradek("topic", "delete-records", name, f"{name}-compacted", "--before", 1, "--execute").code == 1
    assert odradek.ok("consume", name, "-e").lines == ["4"]


def test_the_refusal_of_a_broker_names_the_cleanup_policy(odradek, client, name):
    odradek.ok("topic", "create", name, "-c", "cleanup.policy=compact")

    (error,) = client.delete_records({TopicPartition(name, 0): 0}).errors.values()

    assert "cleanup.policy=compact" in str(error)
