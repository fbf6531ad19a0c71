"""This module renders a health judgement as metrics for Prometheus.

Invariant: every kind of finding has a series, so that an alert ends by a 0 and not by a missing series.
"""

from collections import Counter

from odradek.io.tools.formats.prometheus import family, labels
from odradek.io.tools.health.findings import KINDS, Health, Status

PATH = "/health/metrics"
PREFIX = "odradek_health_"


def exposition(health: Health) -> str:
    """Render the health as a page in the text format of Prometheus."""
    counts = Counter[str]()
    for finding in health.findings:
        counts[finding.kind.name] += finding.amount
    statuses = [(labels(status=status), int(status is health.status)) for status in Status]
    findings = [(labels(finding=kind.name, severity=kind.severity), counts[kind.name]) for kind in KINDS]
    responsive = [(labels(node=node.id), int(not node.failure)) for node in health.nodes]
    gaps = sum(gap.essential for gap in health.gaps)
    return "".join(
        [
            family(f"{PREFIX}status", "1 for the status of the cluster.", statuses),
            family(f"{PREFIX}findings", "How many nodes, partitions or certificates have a finding.", findings),
            family(f"{PREFIX}gaps", "Essential things that could not be checked.", [("", gaps)]),
            family(f"{PREFIX}node_answers", "1 if the node answered.", responsive),
            family(f"{PREFIX}timestamp_seconds", "When the cluster was examined.", [("", round(health.at, 3))]),
        ]
    )
