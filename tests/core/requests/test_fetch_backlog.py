"""A backlog never waits: a fetch waits for `min_bytes` only while its response has all that there is to read."""

from typing import Any

import pytest

from odradek.core.wire.fetch import FetchRequest
from tests.support import tiers
from tests.support.compacting import Compacted
from tests.support.exchanges import batch, booted, create, fetched, fetching, produce, produced, production, values
from tests.support.lab import Client, Lab
from tests.support.lab_cluster import LabCluster
from tests.support.transacting import create_assigned, with_producer

WAIT_MS = 5_000
NEVER_REACHED = 1 << 30
VALUE = bytes(200)
BATCH = batch(VALUE)
SIZE = len(BATCH)


def with_backlog(batches: int, partitions: int = 2, config: dict[str, str] | None = None, **settings: str) -> Lab:
    """Return a node with so many batches in partition 0 of the topic "t". Its other partitions are idle."""
    lab, client = booted(config=config)
    create(client, "t", partitions, **settings)
    write(lab, batches)
    return lab


def write(lab: Lab, batches: int, index: int = 0) -> None:
    client = lab.connect()
    for _ in range(batches):
        assert produce(client, "t", BATCH, index).error_code == 0


def waiting_fetch(*positions: tuple[int, int], **fields: Any) -> FetchRequest:
    return fetching("t", *positions, **{"wait_ms": WAIT_MS, "min_bytes": NEVER_REACHED} | fields)


def sent(lab: Lab, request: FetchRequest) -> Client:
    reader = lab.connect()
    reader.send(request, 12)
    return reader


def batches_in(reader: Client) -> int:
    """Return the number of batches in a response that has already arrived."""
    assert reader.responses_waiting(), "the fetch waits"
    return sum(len(values(data)) for topic in reader.take().responses for data in topic.partitions)


@pytest.mark.parametrize("min_bytes", [3 * SIZE + 1, NEVER_REACHED])
@pytest.mark.parametrize("limit", ["part_bytes", "max_bytes"])
@pytest.mark.parametrize("indexes", [[0], [0, 1], [1, 0], [*range(9)]], ids=str)
@pytest.mark.parametrize("session", [(0, -1), (0, 0)], ids=["no session", "session"])
def test_a_backlog_does_not_wait_alone_or_beside_idle_partitions(
    min_bytes: int, limit: str, indexes: list[int], session: tuple[int, int]
) -> None:
    lab = with_backlog(4, partitions=9)
    positions = [(index, 0) for index in indexes]
    request = waiting_fetch(*positions, min_bytes=min_bytes, session=session, **{limit: 3 * SIZE + 1})
    assert batches_in(sent(lab, request)) == 3


def test_a_backlog_beyond_the_limit_of_the_broker_does_not_wait() -> None:
    lab = with_backlog(9, config={"fetch.max.bytes": "1024"})
    assert batches_in(sent(lab, waiting_fetch((0, 0)))) == 1024 // SIZE


@pytest.mark.parametrize("max_bytes", [0, SIZE, SIZE + 1])
def test_a_partition_that_gets_no_part_of_the_response_ends_the_wait(max_bytes: int) -> None:
    lab = with_backlog(1)
    write(lab, 1, index=1)
    assert batches_in(sent(lab, waiting_fetch((0, 0), (1, 0), max_bytes=max_bytes))) == 1


@pytest.mark.parametrize("restart", [False, True])
def test_only_the_newest_segment_waits(restart: bool) -> None:
    lab = with_backlog(7, segment_bytes="1024")
    if restart:
        lab = Lab(files=lab.stop()).boot()
    assert [batches_in(sent(lab, waiting_fetch((0, offset), (1, 0)))) for offset in (0, 2, 3)] == [3, 1, 3]
    reader = sent(lab, waiting_fetch((0, 6), (1, 0)))
    lab.sleep(WAIT_MS - 1)
    assert not reader.responses_waiting()
    lab.sleep(1)
    assert batches_in(reader) == 1


@pytest.mark.parametrize("limits", [{"part_bytes": 3 * SIZE + 1}, {"max_bytes": 3 * SIZE + 1}, {}], ids=str)
def test_a_waiting_fetch_ends_with_the_first_batch_that_it_cannot_take(limits: dict[str, int]) -> None:
    lab = with_backlog(0, segment_bytes="1048576" if limits else "1024")
    reader = sent(lab, waiting_fetch((0, 0), (1, 0), **limits))
    write(lab, 3)
    assert not reader.responses_waiting()
    write(lab, 1)
    assert batches_in(reader) == 3


def test_a_waiting_fetch_ends_when_its_partitions_fill_the_response_together() -> None:
    lab = with_backlog(1)
    reader = sent(lab, waiting_fetch((0, 0), (1, 0), max_bytes=3 * SIZE))
    write(lab, 1, index=1)
    assert not reader.responses_waiting()
    write(lab, 1, index=1)
    assert batches_in(reader) == 3


@pytest.mark.parametrize("limit", ["part_bytes", "max_bytes"])
def test_a_fetch_without_records_waits_even_with_a_limit_of_zero(limit: str) -> None:
    lab = with_backlog(0)
    reader = sent(lab, waiting_fetch((0, 0), **{limit: 0}))
    assert not reader.responses_waiting()
    write(lab, 1)
    assert batches_in(reader) == 1


def test_an_open_transaction_is_no_backlog_for_read_committed() -> None:
    lab, producer = with_producer()
    write(lab, 1)
    for _ in range(3):
        producer.write(VALUE)
    reader = sent(lab, waiting_fetch((0, 0), part_bytes=2 * SIZE + 1, isolation=1))
    assert not reader.responses_waiting()
    producer.end()
    assert batches_in(reader) == 2


def test_a_backlog_of_compacted_records_does_not_wait() -> None:
    topic = Compacted()
    for number in range(40):
        produce(topic.client, "t", batch(VALUE, key=b"%d" % (number % 20)))
    topic.wait()
    assert tiers.log_of(topic.lab).cleaned.thinned_end > 0
    assert batches_in(sent(topic.lab, waiting_fetch((0, 0), part_bytes=2 * SIZE + 50))) > 0


def test_a_backlog_in_the_bucket_waits_only_for_its_downloads() -> None:
    lab, client = tiers.filled()
    assert tiers.log_of(lab).start > 10
    for offset in range(10):  # The second read of a chunk finds it in the cache.
        data = fetched(tiers.waited(lab, client, waiting_fetch((0, offset)), 12, ms=100))
        assert values(data)[0] == tiers.value(offset)


def test_a_follower_with_a_backlog_does_not_wait() -> None:
    cluster = LabCluster(
        replica_fetch_min_bytes=str(NEVER_REACHED),
        replica_fetch_max_bytes=str(SIZE + 1),
        replica_fetch_wait_max_ms=str(WAIT_MS),
    )
    assert cluster.run(20_000, lambda: cluster.ready)
    create_assigned(cluster, {"t": (1, 2)})
    cluster.run(2 * WAIT_MS)
    for _ in range(20):
        assert produced(cluster.request(1, production("t", BATCH, acks=1), 12)).error_code == 0
    assert cluster.run(100, lambda: tiers.log_of(cluster.labs[2]).end >= 19)
