"""This module finds out what a result lacks because a broker is fenced.

Metadata lists only the live brokers. So a call to each of them succeeds although a fenced one was never asked.
"""

from collections.abc import Collection

from odradek.core.errors import ErrorCode
from odradek.core.wire.cluster import DescribeClusterRequest
from odradek.io.client import Client, missing
from odradek.io.client.errors import ClientError, Unreachable, check, is_denied
from odradek.io.client.results import Results

FENCED_TOO = 2
"""The first version of DescribeCluster that includes fenced brokers (KIP-1073)."""

IS_DOWN = "the broker is down"


class BrokerDown(Unreachable):
    """The result of a fenced broker in a call to all brokers."""

    def __init__(self, text: str = IS_DOWN) -> None:
        super().__init__(text, retriable=False)


def of_live_brokers[T](results: Results[int, T], subject: str) -> dict[int, T]:
    """Note `subject` as missing for the brokers that are down, and raise the first error of any other."""
    for error in results.errors.values():
        if not isinstance(error, BrokerDown):
            raise error
    return results.available(subject)


def fenced_brokers(client: Client, live: Collection[int]) -> list[int]:
    """Return the registered brokers that are not among the `live` ones; none if the cluster does not report them.
    Raises `ClientError`."""

    def registered() -> list[int]:
        link = client.any()
        if not link.has(DescribeClusterRequest) or link.version(DescribeClusterRequest) < FENCED_TOO:
            return []
        response = client.ask_any(DescribeClusterRequest(include_fenced_brokers=True))
        if response.error_code == ErrorCode.MISMATCHED_ENDPOINT_TYPE:  # This node is only a controller.
            return []
        check(response.error_code, "the brokers", response.error_message)
        return [broker.broker_id for broker in response.brokers]

    return sorted(set(client.retry(registered)).difference(live))


def note_fenced(client: Client, live: Collection[int], subject: str) -> list[int]:
    """Note what each fenced broker keeps as missing, and return their ids. `subject` has `{}` for the id. This raises
    nothing, and sends no request unless missing parts are being collected."""
    try:
        fenced = fenced_brokers(client, live) if missing.is_collecting() else []
    except ClientError as error:
        missing.note("the brokers that are down", error)
        return []
    for node in fenced:
        missing.note(subject.format(node), IS_DOWN)
    return fenced


def missing_coordinators[T](client: Client, live: Collection[int], topic: str) -> Results[int, T]:
    """Return an error for each fenced broker with a partition of the coordinators' `topic` that has no leader, or
    may have none. Otherwise the live brokers have taken over all its groups or transactional ids."""
    fenced = fenced_brokers(client, live)
    try:
        partitions = client.topics([topic])[topic].partitions if fenced else ()
    except ClientError as error:
        if is_denied(error):
            why = f"{IS_DOWN}, and this user needs DESCRIBE on {topic} to see whether others have taken over"
            return Results({node: BrokerDown(why) for node in fenced})
        if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise
        return Results()
    return Results(
        {
            node: BrokerDown(f"{IS_DOWN}, and {topic}-{partition.number} has no leader")
            for partition in partitions
            if partition.leader < 0
            for node in partition.replicas
            if node in fenced
        }
    )
