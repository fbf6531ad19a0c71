"""Unusual requests that real clients send are served as Kafka serves them."""

import pytest

from odradek.core.records.batch import GZIP, NONE
from odradek.core.wire.frames import encode_request, payload
from tests.support.exchanges import (
    TS,
    batch,
    booted,
    committed,
    committing,
    create,
    fetch,
    fetched_records,
    find,
    listed,
    produce,
    production,
)
from tests.support.sharing import SMALL, queue

JULY_1969 = -14_182_940_000


@pytest.mark.parametrize("codec", [NONE, GZIP])
@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_a_record_from_before_1970_keeps_its_time_wherever_it_stands(policy, codec):
    _, client = booted()
    create(client, "t", cleanup_policy=policy)
    times = [JULY_1969, JULY_1969, JULY_1969, TS, TS, JULY_1969]
    for at in (0, 2, 4):
        assert produce(client, "t", batch(b"a", b"b", ts=times[at : at + 2], compression=codec)).error_code == 0

    assert [record.timestamp for record in fetched_records(fetch(client, "t", 0))] == times
    assert listed(client, "t", 0).offset == 3


def commit_in_latin_1(group):
    lab, client = booted(config=SMALL)
    create(client, "t")
    find(client, "g")
    request = committing(group, "t", 7)
    request.topics[0].partitions[0].committed_metadata = "f~r"
    sender = lab.connect()
    sender.raw(payload(encode_request(8, 7, 1, "b~ro", request)).replace(b"~", b"\xfc"))
    return client, sender


def test_bytes_that_are_not_utf_8_are_replaced():
    client, _ = commit_in_latin_1("b~ro")

    assert committed(client, "b\ufffdro", "t").metadata == "f\ufffdr"


@pytest.mark.parametrize(("size", "closed"), [(10_922, False), (10_923, True)])
def test_a_string_must_still_fit_after_the_replacement(size, closed):
    _, sender = commit_in_latin_1("~" * size)

    assert sender.is_closed == closed


@pytest.mark.parametrize("timeout_ms", [-1, 0, 1])
def test_a_short_timeout_does_not_fail_a_write_that_waits_for_no_follower(timeout_ms):
    lab, client = booted()
    create(client, "t")
    for _ in range(2):  # The second request takes the fast path.
        request = production("t", batch(b"a"))
        request.timeout_ms = timeout_ms
        lab.hold = lambda effect: type(effect).__name__ == "Sync"
        client.send(request, 12)
        lab.sleep(50)
        assert not client.responses_waiting()
        lab.hold = lambda effect: False
        lab.release()

        assert client.take().responses[0].partition_responses[0].error_code == 0


def test_a_share_fetch_of_zero_bytes_locks_no_record():
    _, _, member = queue(1)

    assert member.take(max_bytes=0) == []
    assert member.take(max_bytes=1) == [(0, 0, 1)]
