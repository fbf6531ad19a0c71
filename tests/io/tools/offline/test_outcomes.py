"""`odradek log dump --only-records` prints the records of committed transactions only."""

import pytest

from tests.io.client.test_fetcher import batch, marker

ABORT, COMMIT = 0, 1


def transactional(offset, value, producer):
    return batch(offset, value, producer_id=producer, producer_epoch=0, base_sequence=0, transactional=True)


@pytest.fixture
def segments(tmp_path):
    """Two segments: both transactions of the first end in the second, whose last one stays open."""
    first = [transactional(0, b"aborted", 7), transactional(1, b"committed", 8), batch(2, b"plain")]
    second = [marker(3, 7, ABORT), marker(4, 8, COMMIT), transactional(5, b"again", 7), marker(6, 7, COMMIT)]
    paths = [tmp_path / f"{base:020}.log" for base in (0, 3)]
    paths[0].write_bytes(b"".join(first))
    paths[1].write_bytes(b"".join([*second, transactional(7, b"open", 8)]))
    return paths


def values(rows):
    return [row["value"] for row in rows]


def test_the_markers_in_later_segments_decide(log, segments):
    assert values(log("dump", segments[0], "--only-records")) == ["committed", "plain"]
    assert values(log("dump", segments[0].parent, "--only-records", "--to", 5)) == ["committed", "plain", "again"]


def test_records_whose_marker_is_not_at_hand_are_left_out_and_fail_the_dump(log, segments):
    assert values(log("dump", segments[1], "--only-records", code=1)) == ["again"]
    assert values(log("dump", segments[1], "--only-records", "--isolation", "read_uncommitted")) == ["again", "open"]
