"""This package serves the groups of one partition of `__consumer_offsets`."""
