"""Transactions with `emulate.kafka`, each behaviour beside Odradek's own."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.records.build import Record, build
from odradek.core.requests.offsets import MAX_TIMESTAMP
from odradek.core.wire.commits import OffsetFetchRequest, OffsetFetchRequestGroup
from odradek.sim.clients import messages
from tests.support.exchanges import TS, commit, find, listing, offset_fetching, produce
from tests.support.transacting import TIMEOUT_MS, Transactor, restarted, visible, with_producer

pytestmark = pytest.mark.parametrize("emulates", [False, True])

WAITS_MS = 10_000
"""Longer than any request here waits for a marker."""


def started(emulates):
    lab, producer = with_producer(v2=True, config={"emulate.kafka": str(emulates).lower()})
    find(producer.client, "g")
    return lab, producer


def after_waiting(lab, request, version):
    client = lab.connect()
    client.send(request, version)
    lab.sleep(WAITS_MS)
    return client.take()


def stable_offsets(lab, request):
    request.require_stable = True
    (group,) = after_waiting(lab, request, 9).groups
    return [(part.error_code, part.committed_offset) for topic in group.topics for part in topic.partitions]


def test_a_commit_after_the_timeout_is_invalid_only_with_emulation(emulates):
    lab, producer = started(emulates)
    producer.write(b"a")
    lab.sleep(TIMEOUT_MS + 1_000)

    assert producer.end() == (ErrorCode.INVALID_TXN_STATE if emulates else ErrorCode.PRODUCER_FENCED)
    assert producer.end(commit=False) == 0


def test_a_producer_that_fences_an_open_transaction_must_retry_only_with_emulation(emulates):
    lab, producer = started(emulates)
    producer.write(b"a")
    successor = Transactor(lab.connect(), "x", v2=True)

    assert successor.init() == (ErrorCode.CONCURRENT_TRANSACTIONS if emulates else 0)

    assert successor.init() == 0
    assert producer.end() == ErrorCode.PRODUCER_FENCED
    assert visible(producer.client) == []


def test_producer_id_zero_is_fenced_only_with_emulation_and_a_known_transactional_id(emulates):
    lab, _ = started(emulates)
    known, new = Transactor(lab.connect(), "x"), Transactor(lab.connect(), "y")
    known.pair = new.pair = (0, 0)

    assert (known.init(), new.init()) == (ErrorCode.PRODUCER_FENCED if emulates else 0, 0)


@pytest.mark.parametrize("commits", [False, True])
def test_records_of_an_open_transaction_are_deleted_only_with_emulation(emulates, commits):
    lab, producer = started(emulates)
    producer.write(b"a")
    producer.write(b"b")

    result = after_waiting(lab, messages.delete_records(("t", 0), 1), 2).topics[0].partitions[0]

    assert result.error_code == (0 if emulates else ErrorCode.OFFSET_OUT_OF_RANGE)
    restarted(lab, producer)
    assert visible(producer.client, offset=1) == []
    assert producer.end(commits) == 0
    assert visible(producer.client, offset=1) == [b"b"] * commits


@pytest.mark.parametrize("stable_is_newer", [False, True])
def test_an_open_transaction_hides_the_largest_timestamp_only_with_emulation(emulates, stable_is_newer):
    lab, producer = started(emulates)
    produce(producer.client, "t", build([Record(0, TS + (1 if stable_is_newer else -1), b"k", b"v")]))
    producer.write(b"a")
    request = listing("t", MAX_TIMESTAMP)
    request.isolation_level = 1

    result = after_waiting(lab, request, 7).topics[0].partitions[0]

    assert (result.error_code, result.offset) == (0, -1 if emulates and not stable_is_newer else 0)


def test_a_first_offset_in_a_transaction_is_left_out_only_with_emulation(emulates):
    lab, producer = started(emulates)
    assert producer.offset(5) == 0
    everything = OffsetFetchRequest(groups=(OffsetFetchRequestGroup(group_id="g", topics=None),))
    unstable = [(ErrorCode.UNSTABLE_OFFSET_COMMIT, -1)]

    assert stable_offsets(lab, everything) == ([] if emulates else unstable)
    assert stable_offsets(lab, offset_fetching("g", "t")) == unstable


def test_an_overwritten_offset_is_unstable_only_with_emulation_and_until_its_marker(emulates):
    lab, producer = started(emulates)
    assert producer.offset(5) == 0
    assert commit(producer.client, "g", "t", 7) == 0

    expected = (ErrorCode.UNSTABLE_OFFSET_COMMIT, -1) if emulates else (0, 7)
    assert stable_offsets(lab, offset_fetching("g", "t")) == [expected]

    assert producer.end() == 0
    assert stable_offsets(lab, offset_fetching("g", "t")) == [(0, 7)]
