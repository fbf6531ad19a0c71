"""A whole batch is recognized without its length field, and no beginning of a batch is taken for a whole one."""

import pytest

from odradek.core.log.recovery.torn_batch import EndSearch
from odradek.core.records.batch import ATTRIBUTES_AT, HEADER_BYTES, parse
from odradek.core.records.build import Record, build


@pytest.mark.parametrize("chunk_bytes", [1, 7, 8, 9, 1000])
def test_the_end_is_found_exactly_if_the_file_has_the_whole_batch(chunk_bytes):
    like_the_next_offset = (1).to_bytes(8) * 3
    first = bytes(build([Record(0, 0, None, like_the_next_offset)]))
    both = first + bytes(build([Record(1, 0, None, b"next")], base_offset=1))

    for size in range(HEADER_BYTES, len(both) + 1):
        search = EndSearch(parse(first))
        for at in range(ATTRIBUTES_AT, size, chunk_bytes):
            search.feed(both[:size][at : at + chunk_bytes], is_last=at + chunk_bytes >= size)

        assert search.found == (size >= len(first)), size
