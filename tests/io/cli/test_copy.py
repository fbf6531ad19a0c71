"""Copying a topic with `odradek consume -o json | odradek produce --json`."""

import json
from itertools import count
from time import time

import pytest

from odradek.io.cli.records import copy_targets

pytestmark = pytest.mark.usefixtures("at_broker")
numbers = count()


@pytest.fixture
def source():
    return f"original{next(numbers)}"


@pytest.fixture
def target():
    return f"copied{next(numbers)}"


def lines(*ages_in_days, **fields):
    rows = [
        {"key": f"k{n}", "value": f"{days}", "timestamp": int((time() - days * 86_400) * 1000), **fields}
        for n, days in enumerate(ages_in_days)
    ]
    return "".join(json.dumps(row) + "\n" for row in rows).encode()


def printed(odradek, topic, ages_in_days, *options):
    odradek.ok("topic", "create", topic, *options)
    odradek.ok("produce", topic, "--json", stdin=lines(*ages_in_days))
    return odradek.ok("consume", topic, "-e", "-o", "json").bytes


@pytest.mark.parametrize("options", [(), ("-p", "-1")])
def test_a_new_topic_inherits_the_policy_and_the_retention(odradek, source, target, options):
    settings = ("-c", "cleanup.policy=compact,delete", "-c", "retention.ms=-1", "-c", "retention.bytes=9000000")
    copy = printed(odradek, source, [30, 30], "-p", 2, *settings)

    assert odradek.ok("produce", target, "--json", *options, stdin=copy).err == ""

    described = odradek.ok("topic", "describe", target).out
    assert all(setting in described for setting in settings[1::2])
    assert odradek.ok("consume", target, "-e").lines == ["30", "30"]


@pytest.mark.parametrize("ages", [(30, 30), (30, 0)])
def test_records_that_the_source_keeps_are_not_copied_to_where_they_have_expired(odradek, source, target, ages):
    copy = printed(odradek, source, ages, "-c", "cleanup.policy=compact")
    odradek.ok("topic", "create", target)

    refused = odradek("produce", target, "--json", stdin=copy)

    assert refused.code == 1
    assert odradek.ok("consume", target, "-e").lines == []
    odradek.ok(*refused.err.split("`")[1].split()[1:])
    odradek.ok("produce", target, "--json", stdin=copy)
    assert len(odradek.ok("consume", target, "-e").lines) == 2


def test_an_expired_copy_from_elsewhere_is_refused_before_its_topic_is_created(odradek, target):
    copy = lines(30, 8, topic=target, offset=0)

    refused = odradek("produce", "--json", stdin=copy)

    assert (refused.code, "Nothing was written" in refused.err) == (1, True)
    assert target not in odradek.ok("topic", "list").out
    odradek.ok("produce", "--json", "--allow-expired", stdin=copy)


def test_a_partly_expired_topic_is_copied_in_its_order(odradek, source, target, monkeypatch):
    monkeypatch.setattr(copy_targets, "HELD_MEMORY_BYTES", 1)
    copy = printed(odradek, source, [9, 8, 0, 8])

    assert odradek.ok("produce", target, "--json", stdin=copy).err == ""
    from_elsewhere = odradek.ok("produce", target, "--json", stdin=copy.replace(source.encode(), b"elsewhere"))

    assert "3 records of the copy had expired" in from_elsewhere.err
    assert odradek.ok("consume", target, "-e").lines == ["9", "8", "0", "8"] * 2


def test_old_timestamps_are_allowed_by_hand_and_where_the_broker_replaces_them(odradek, source, target):
    odradek.ok("produce", "--json", stdin=lines(30, topic=source))
    odradek.ok("topic", "create", target, "-c", "message.timestamp.type=LogAppendTime")
    odradek.ok("produce", target, "--json", stdin=lines(30, topic=source, offset=0))

    assert odradek.ok("consume", source, target, "-e").lines == ["30", "30"]


def test_binary_records_of_kcat_are_read_exactly_and_other_binary_input_is_refused(odradek, target):
    line = b'{"topic":"t","headers":["h","\xfe","n",null],"key":"\xc3","payload":"\\u0000\xb2\\n caf\xc3\xa9"}\n'

    odradek.ok("produce", target, "--json", stdin=line)

    assert odradek.ok("consume", target, "-e", "-f", "%k|%v|%h").bytes == b"\xc3|\0\xb2\n caf\xc3\xa9|h=\xfe,n="
    assert "not UTF-8" in odradek("produce", target, "--json", stdin=b'{"value": "\xb2"}\n').err
