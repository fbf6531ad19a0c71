"""A long list that is encoded in pieces."""

import pytest

from odradek.core.wire.frames import encode_response
from odradek.core.wire.rows import encode_rows, encode_tags, with_rows
from odradek.core.wire.transactions import HiddenTransactions
from odradek.core.wire.transactions import ListTransactionsResponse as Response
from odradek.core.wire.transactions import ListTransactionsResponseTransactionState as Row


@pytest.mark.parametrize("sizes", [(), (1,), (126, 1), (127, 200, 3)])
@pytest.mark.parametrize("hidden", [None, HiddenTransactions(id_count=0), HiddenTransactions(id_count=1)])
def test_the_pieces_are_the_frame_of_the_whole(sizes: tuple[int, ...], hidden: HiddenTransactions | None) -> None:
    pieces = [[Row(transactional_id="é" * n, producer_id=n) for n in range(size)] for size in sizes]
    rows = tuple(row for piece in pieces for row in piece)
    head = {"throttle_time_ms": 7, "unknown_state_filters": ("Odd",)}
    chunks = [encode_rows(Response, piece, 2) for piece in pieces]
    tags = encode_tags(Response(hidden=hidden), 2)
    frame = with_rows(encode_response(66, 2, 9, Response(**head)), chunks, len(rows), tags)
    whole = Response(**head, transaction_states=rows, hidden=hidden)
    assert b"".join(frame) == b"".join(encode_response(66, 2, 9, whole))
