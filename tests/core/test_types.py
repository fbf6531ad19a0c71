from odradek.core.types import batched


def test_batches_keep_the_order_and_only_the_last_is_short():
    assert list(batched(iter("abcde"), 2)) == [("a", "b"), ("c", "d"), ("e",)]
    assert list(batched([], 2)) == []
