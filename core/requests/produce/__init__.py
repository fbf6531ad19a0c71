"""The handler of Produce, with its general path and its fast path."""
