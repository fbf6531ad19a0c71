"""This module notes what a result lacks because a broker is fenced.

Metadata lists only the live brokers. So a call to each of them succeeds although a fenced one was never asked.

Invariant: these functions raise nothing, and send no request unless missing parts are being collected.
"""

from collections.abc import Collection

from odradek.core.errors import ErrorCode
from odradek.core.wire.cluster import DescribeClusterRequest
from odradek.io.client import Client, missing
from odradek.io.client.errors import ClientError, check

FENCED_TOO = 2
"""The first version of DescribeCluster that includes fenced brokers (KIP-1073)."""

IS_DOWN = "the broker is down"


def fenced_brokers(client: Client, live: Collection[int]) -> list[int]:
    """Return the registered brokers that are not among the `live` ones; none if the cluster does not report them."""

    def registered() -> list[int]:
        link = client.any()
        if not link.has(DescribeClusterRequest) or link.version(DescribeClusterRequest) < FENCED_TOO:
            return []
        response = link.ask(DescribeClusterRequest(include_fenced_brokers=True))
        if response.error_code == ErrorCode.MISMATCHED_ENDPOINT_TYPE:  # This node is only a controller.
            return []
        check(response.error_code, "the brokers", response.error_message)
        return [broker.broker_id for broker in response.brokers]

    try:
        return sorted(set(client.retry(registered)).difference(live)) if missing.is_collecting() else []
    except ClientError as error:
        missing.note("the brokers that are down", error)
        return []


def note_fenced(client: Client, live: Collection[int], subject: str) -> list[int]:
    """Note what each fenced broker keeps as missing, and return their ids. `subject` has `{}` for the id."""
    fenced = fenced_brokers(client, live)
    for node in fenced:
        missing.note(subject.format(node), IS_DOWN)
    return fenced


def note_missing_coordinators(client: Client, live: Collection[int], topic: str, subject: str) -> None:
    """Note `subject` as missing if a partition of the coordinators' `topic` has no leader. Otherwise the live brokers
    have taken over all groups or transactional ids of the fenced ones, and nothing is missing."""
    fenced = fenced_brokers(client, live)
    if not fenced:
        return
    try:
        partitions = client.topics([topic])[topic].partitions
    except ClientError as error:
        if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            with missing.optional():  # Usually another broker has taken over.
                missing.note(f"any {subject} that broker {fenced[0]} still has", f"{IS_DOWN}; {error}")
        return
    for partition in partitions:
        if partition.leader < 0:
            missing.note(f"some {subject}", f"{topic}-{partition.number} has no leader, and broker {fenced[0]} is down")
