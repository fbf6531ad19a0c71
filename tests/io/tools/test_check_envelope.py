"""`odradek cluster check` warns beyond the sizes of the manual, without changing its report."""

import pytest

from odradek.io.testing import Broker
from odradek.io.tools.check import envelope


@pytest.fixture(autouse=True)
def own_broker(monkeypatch):
    """On the shared broker, the members and records of earlier tests could expire between two reports."""
    with Broker(config={"offsets.topic.num.partitions": "1"}) as broker:
        monkeypatch.setenv("ODRADEK_BROKERS", broker.bootstrap_servers)
        yield


@pytest.mark.parametrize(
    ("bound", "unit"), [("REPLICAS_MAX", "replicas"), ("BYTES_MAX", "bytes"), ("OFFSETS_MAX", "committed offsets")]
)
def test_only_a_cluster_beyond_a_size_gets_a_warning(odradek, name, monkeypatch, bound, unit):
    odradek.ok("topic", "create", name)
    odradek.ok("produce", name, stdin=b"a record\n")
    odradek.ok("group", "reset-offsets", name, "--topic", name, "--to-latest", "--execute")
    within = odradek("cluster", "check")

    monkeypatch.setattr(envelope, bound, 0)
    beyond = odradek("cluster", "check")

    assert (within.err, within.code, within.lines[-1]) == ("", beyond.code, beyond.lines[-1])
    assert f"{unit}, and Odradek is sized for 0." in beyond.err
