"""The states in a marker are accepted whole or not at all."""

import pytest

from odradek.core.log.files.marker import OPEN, clean_marker, open_marker, read_marker, shows_clean_shutdown

STATES = [("a", b"first"), ("b-0", b"")]


def test_what_was_written_is_read() -> None:
    assert read_marker(clean_marker(7, STATES)) == (7, dict(STATES))
    assert read_marker(clean_marker(0, [])) == (0, {})


def test_a_directory_in_use_is_not_clean() -> None:
    assert read_marker(OPEN) is None
    assert read_marker(b"") is None


@pytest.mark.parametrize("at", range(0, 44, 5))
def test_one_flipped_bit_spoils_it(at: int) -> None:
    data = bytearray(clean_marker(7, STATES))
    data[at % len(data)] ^= 1
    assert read_marker(bytes(data)) is None


def test_a_torn_marker_is_none() -> None:
    data = clean_marker(7, STATES)
    assert [read_marker(data[:size]) for size in range(len(data))] == [None] * len(data)


def test_an_open_directory_names_the_boot_while_its_logs_lack_nothing() -> None:
    assert open_marker("") == OPEN
    assert len({OPEN, open_marker("a"), open_marker("b")}) == 3
    assert read_marker(open_marker("a")) is None


def test_a_marker_with_damaged_states_still_shows_a_clean_shutdown() -> None:
    assert shows_clean_shutdown(clean_marker(7, STATES).replace(b"first", b"wrong"), 7)


@pytest.mark.parametrize("data", [clean_marker(6, STATES), open_marker("a long id of a boot"), OPEN, b""])
def test_no_other_content_shows_a_clean_shutdown(data: bytes) -> None:
    assert not shows_clean_shutdown(data, 7)
