"""This module warns where an Odradek cluster is larger than the sizes in `docs/operating/sizing.md`.

A cluster accepts more than that, and may work well. So these warnings are no gaps, and do not change the verdict. Loads
that move to the other brokers are counted as if one broker were down. What the user may not read is left out.
"""

from collections.abc import Iterator
from contextlib import suppress

from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.io.client import Client
from odradek.io.client.admin.logs import read_log_dirs
from odradek.io.client.errors import ClientError
from odradek.io.tools.check.evidence import Evidence
from odradek.io.tools.check.storage import replicas_by_broker

BROKERS_MAX = 100
REPLICAS_MAX = 10_000
BYTES_MAX = 10**12
MEMBERS_MAX = 1000
OFFSETS_MAX = 200_000


def beyond_envelope(client: Client, evidence: Evidence) -> list[str]:
    """Return a sentence for each size that is exceeded. There is none for a cluster of Apache Kafka."""
    warnings = []
    with suppress(ClientError):
        if client.any().has(DescribeNodeStateRequest):
            for subject, count, unit, most in _sizes(client, evidence):
                if count > most:
                    warnings.append(f"{subject} {count:,} {unit}, and Odradek is sized for {most:,}.")
    return warnings


def _sizes(client: Client, evidence: Evidence) -> Iterator[tuple[str, int, str, int]]:
    """Yield the beginning of a sentence, a count, its unit, and the largest count within the envelope."""
    brokers = len(evidence.racks) + len(evidence.offline_brokers)
    yield "The cluster has", brokers, "brokers", BROKERS_MAX
    for broker, count in sorted(replicas_by_broker(evidence).items()):
        yield f"Broker {broker} holds", count, "replicas", REPLICAS_MAX
    reports = read_log_dirs(client).ignoring_errors(because="nothing is claimed about the other brokers")
    for broker, directories in sorted(reports.items()):
        stored_bytes = sum(log.size for directory in directories for log in directory.logs.values())
        yield f"Broker {broker} stores", stored_bytes, "bytes", BYTES_MAX

    survivors = max(1, brokers - 1)
    subject = "With one broker down, each other one has" if brokers > 1 else "The broker has"
    groups = evidence.groups.values()
    yield subject, sum(len(state.group.members) for state in groups) // survivors, "members of groups", MEMBERS_MAX
    yield subject, sum(len(state.positions) for state in groups) // survivors, "committed offsets", OFFSETS_MAX
