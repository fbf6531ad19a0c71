"""The handler of Fetch, with its general path and its fast paths."""
