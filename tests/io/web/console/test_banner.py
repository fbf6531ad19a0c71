"""The sentence of the banner about a cluster's health."""

from odradek.io.client import TopicPartition
from odradek.io.tools.health import findings
from odradek.io.tools.health.findings import Finding, Health, TroubledPartition
from odradek.io.web.console.banner import headline

NODE_DOWN = Finding(findings.NODE_DOWN, "broker 3 is down: connection refused", "", [3])


def health_with(*others, **kinds_by_topic):
    troubled = {TopicPartition(topic, 0): TroubledPartition(kind, None) for topic, kind in kinds_by_topic.items()}
    kinds = list(kinds_by_topic.values())
    found = [*others, *(Finding(kind, "", "", amount=kinds.count(kind)) for kind in set(kinds))]
    found.sort(key=lambda finding: findings.KINDS.index(finding.kind))
    return Health(0, findings=found, troubled=troubled)


def test_a_users_topic_is_named_before_an_internal_one():
    health = health_with(NODE_DOWN, _schemas=findings.OFFLINE, orders=findings.OFFLINE)
    assert headline(health) == "broker 3 is down, and 2 partitions of orders and 1 other topic have no leader"


def test_an_internal_topic_leads_only_if_its_trouble_is_more_severe():
    assert "of orders" in headline(health_with(_schemas=findings.OFFLINE, orders=findings.BELOW_MIN_ISR))
    assert "of _schemas" in headline(health_with(_schemas=findings.OFFLINE, orders=findings.UNDER_REPLICATED))


def test_another_finding_is_shown_without_its_details():
    full = Finding(findings.DISK_FULL, "the disk of node 1 (/data) is full: it takes no records", "", [1])
    assert headline(health_with(full, NODE_DOWN)) == "the disk of node 1 is full"
