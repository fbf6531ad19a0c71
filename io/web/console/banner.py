"""This module words the banner about a cluster's health: one short sentence, for a reader who has just arrived.

The sentence has the most urgent finding and, if a node is down, that node. The page of the cluster has all findings.
"""

import re

from odradek.io.base.text import plural
from odradek.io.tools.health import findings
from odradek.io.tools.health.findings import Finding, Health
from odradek.io.tools.topics.topic_order import is_internal

PARTITION_STATES = {
    findings.OFFLINE: ("has no leader", "have no leader"),
    findings.BELOW_MIN_ISR: ("has too few replicas in sync", "have too few replicas in sync"),
    findings.UNDER_REPLICATED: ("is under-replicated", "are under-replicated"),
}
"""What is said of one partition, and of several."""
DETAILS = re.compile(r" \([^)]*\)|[:;] .*", re.DOTALL)
"""The text of a finding gives its details in parentheses, or after a colon."""


def headline(health: Health) -> str:
    """The sentence for a cluster that has findings, without its capital and its full stop."""
    finding = _leading(health)
    if finding.kind is findings.NODE_DOWN:
        return _nodes_down(health)
    if finding.kind not in PARTITION_STATES:
        return DETAILS.sub("", finding.text)
    partitions = _partitions(health, finding)
    return f"{_nodes_down(health)}, and {partitions}" if health.has(findings.NODE_DOWN) else partitions


def _leading(health: Health) -> Finding:
    """The most urgent finding. Among those about partitions, one about a user's topic comes before one that is only
    about internal topics, unless it is less severe."""
    first = health.findings[0]
    if first.kind not in PARTITION_STATES and first.kind is not findings.NODE_DOWN:
        return first
    of_users = {found.kind for partition, found in health.troubled.items() if not is_internal(partition.topic)}
    as_severe = (finding for finding in health.findings if finding.kind.severity is first.kind.severity)
    return next((finding for finding in as_severe if finding.kind in of_users), first)


def _nodes_down(health: Health) -> str:
    down = [finding for finding in health.findings if finding.kind is findings.NODE_DOWN]
    return DETAILS.sub("", down[0].text) if len(down) == 1 else f"{len(down)} nodes are down"


def _partitions(health: Health, finding: Finding) -> str:
    topics = {partition.topic for partition, found in health.troubled.items() if found.kind is finding.kind}
    first = min(topics, key=lambda topic: (is_internal(topic), topic))
    others = f" and {plural(len(topics) - 1, 'other topic')}" if len(topics) > 1 else ""
    state = PARTITION_STATES[finding.kind][finding.amount > 1]
    return f"{plural(finding.amount, 'partition')} of {first}{others} {state}"
