"""This module attaches, appends to, resets, promotes and describes mirrored topics. `core.wire.mirrors` has the
contract.

Invariant: every request may be repeated without harm, so each is simply retried.
"""

from collections.abc import Iterable, Mapping
from itertools import batched
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire.mirrors import (
    ANY,
    PARTITIONS_MAX,
    PROMOTE,
    PROMOTED,
    AlterMirrorsRequest,
    AppendMirrorsRequest,
    DescribedMirror,
    DescribeMirrorsRequest,
    MirrorAppend,
    MirrorAppendTopic,
    MirrorChange,
    MirrorChangeResult,
    MirrorPosition,
    MirrorStatus,
)
from odradek.io.client import Client, TopicPartition, missing
from odradek.io.client.admin import TIMEOUT_MS, WAIT_S
from odradek.io.client.admin.groups import by_topic
from odradek.io.client.errors import ADMIN_RETRIABLE, ClientError, ServerError, check, error_of
from odradek.io.client.link import Link
from odradek.io.client.retries import Results
from odradek.io.client.tasks import together

CHANGES_PER_REQUEST = 100

WITH_POSITION = (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.OFFSET_OUT_OF_RANGE)
"""The errors of AppendMirrors for which the response still reports the position of the partition."""


class MirroredTopic(NamedTuple):
    """A `MirroredTopic` describes a topic that is or was mirrored."""

    state: int
    """The topic's mirroring state: NOT_MIRRORED, MIRRORING, PROMOTING or PROMOTED (see `core.wire.mirrors`)."""
    generation: int
    source_cluster_id: str
    source_topic_id: bytes
    partitions: list[MirrorStatus | None]
    """The status of each partition, if these were requested; None where no leader responded."""
    now_ms: int
    """The time at which a broker described the topic, in milliseconds by that broker's clock."""


def has_mirrors(client: Client) -> bool:
    """Whether the brokers serve the APIs for mirrored topics, and the cluster has the feature level for them."""

    def attempt() -> bool:
        link = client.any()
        return link.has(DescribeMirrorsRequest) and not link.ask(DescribeMirrorsRequest(topics=())).error_code

    return client.retry(attempt)


def alter_mirrors(client: Client, changes: Iterable[MirrorChange]) -> Results[str, MirrorChangeResult]:
    """Send an AlterMirrors request with one change for each topic, and return the result of each. A change makes the
    caller the topic's only writer (ATTACH), resets the topic (RESET), or opens it to producers (PROMOTE)."""
    wanted = {change.name: change for change in changes}

    def attempt(names: list[str]) -> dict[str, MirrorChangeResult | ClientError]:
        results: dict[str, MirrorChangeResult | ClientError] = {}

        def send(batch: tuple[str, ...]) -> None:
            request = AlterMirrorsRequest(topics=tuple(wanted[name] for name in batch))
            for result in client.controller().ask(request, timeout_s=WAIT_S).topics:
                results[result.name] = (
                    error_of(result.error_code, f"topic {result.name}", result.error_message) or result
                )

        together(batched(names, CHANGES_PER_REQUEST), send).checked()
        return results

    return client.retry_each(wanted, attempt, retriable=(*ADMIN_RETRIABLE, ErrorCode.REQUEST_TIMED_OUT))


def append_request(
    generations: Mapping[str, int], appends: Mapping[TopicPartition, MirrorAppend], timeout_ms: int = TIMEOUT_MS
) -> AppendMirrorsRequest:
    """Build the AppendMirrors request for one leader. `appends` may have at most `PARTITIONS_MAX` partitions."""
    topics = tuple(
        MirrorAppendTopic(
            name=name,
            generation=generations[name],
            partitions=tuple(appends[TopicPartition(name, index)] for index in indexes),
        )
        for name, indexes in by_topic(appends)
    )
    return AppendMirrorsRequest(timeout_ms=timeout_ms, topics=topics)


def append_mirrors(
    client: Client, generations: Mapping[str, int], appends: Mapping[TopicPartition, MirrorAppend]
) -> Results[TopicPartition, MirrorPosition]:
    """Append batches to mirrored partitions at their leaders, wait for the commit, and return the position of each
    partition.

    A returned position may carry one of the error codes in `WITH_POSITION`. After a retry, OUT_OF_ORDER_SEQUENCE_NUMBER
    usually means that the first attempt arrived.
    """

    def attempt(link: Link, places: list[TopicPartition]) -> dict[TopicPartition, MirrorPosition | ClientError]:
        results: dict[TopicPartition, MirrorPosition | ClientError] = {}
        for batch in batched(places, PARTITIONS_MAX):
            request = append_request(generations, {partition: appends[partition] for partition in batch})
            for topic in link.ask(request, timeout_s=WAIT_S).topics:
                for entry in topic.partitions:
                    appended_to = TopicPartition(topic.name, entry.partition_index)
                    code = 0 if entry.error_code in WITH_POSITION else entry.error_code
                    results[appended_to] = error_of(code, f"partition {appended_to}", entry.error_message) or entry
        return results

    return client.each_leader(appends, attempt)


def describe_mirrors(
    client: Client, names: Iterable[str] | None = None, *, partitions: bool = True
) -> dict[str, MirroredTopic]:
    """Describe the topics that are or were mirrored, among `names` or among all topics. With `partitions`, every live
    broker is queried for the status of its partitions, and one that does not respond is left out. If brokers report
    different states for a topic, the least advanced one is returned."""
    wanted = None if names is None else tuple(names)
    if partitions:
        responses = client.each_broker(lambda node, link: _describe_pages(link, wanted, partitions=True))
        with missing.optional():  # Their partitions have no status.
            by_broker = responses.available_or_raise("the mirrored partitions of broker {}")
        pages = [page for some in by_broker.values() for page in some]
    else:
        pages = client.retry(lambda: _describe_pages(client.any(), wanted, partitions=False))
    topics: dict[str, MirroredTopic] = {}
    for now_ms, entry in pages:
        topic = MirroredTopic(entry.state, entry.generation, entry.source_cluster_id, entry.source_topic_id, [], now_ms)
        known = topics.get(entry.name, topic)
        topics[entry.name] = known._replace(state=min(known.state, entry.state))
        if partitions:
            known.partitions.extend([None] * (entry.num_partitions - len(known.partitions)))
        for status in entry.partitions:
            known.partitions[status.partition_index] = status
    return dict(sorted(topics.items()))


def refused_topics(client: Client) -> dict[str, str]:
    """Return the topics that a running mirror cannot create in this cluster, each with the reason. Every live broker is
    queried."""
    responses = client.each_broker(lambda node, link: link.ask(DescribeMirrorsRequest()))
    with missing.optional():
        available = responses.available("the topics that broker {} has refused to mirror")
    entries = [entry for response in available.values() for entry in response.refused_topics]
    return dict(sorted((entry.name, entry.problem) for entry in entries))


def _describe_pages(link: Link, names: tuple[str, ...] | None, partitions: bool) -> list[tuple[int, DescribedMirror]]:
    request = DescribeMirrorsRequest(topics=names, with_partitions=partitions)
    topics: list[tuple[int, DescribedMirror]] = []
    while True:
        response = link.ask(request)
        if response.error_code != ErrorCode.UNSUPPORTED_VERSION:  # Below the feature level nothing is mirrored.
            check(response.error_code, "mirrored topics")
        topics += [(response.now_ms, topic) for topic in response.topics]
        if response.next_topic is None:
            return topics
        request.first_topic, request.first_partition = response.next_topic, response.next_partition


def promote_mirrors(client: Client, generations: Mapping[str, int | None]) -> Results[str, None]:
    """Promote mirrored topics, and wait until they accept records from producers.

    `generations` maps each topic to the generation that it must have, or to None if any will do. A topic's generation
    rises whenever another mirror process takes it over.
    """
    changes = [
        MirrorChange(name=name, operation=PROMOTE, generation=ANY if generation is None else generation)
        for name, generation in generations.items()
    ]
    started = alter_mirrors(client, changes)
    return Results({**started.errors, **await_promotion(client, started.succeeded)})


def await_promotion(client: Client, names: Iterable[str]) -> Results[str, None]:
    """Wait until the promotions of these topics, which have already begun, are complete. If the wait times out, the
    cluster still continues the promotions."""

    def attempt(pending: list[str]) -> dict[str, ClientError | None]:
        topics = describe_mirrors(client, pending, partitions=False)
        late = "its promotion has begun, and ends when each partition has a leader and enough replicas in sync"
        return {
            name: None
            if name in topics and topics[name].state == PROMOTED
            else ServerError(ErrorCode.REQUEST_TIMED_OUT, f"topic {name}", late)
            for name in pending
        }

    return client.retry_each(names, attempt)
