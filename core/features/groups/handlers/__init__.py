"""This package handles the requests about groups, and passes each one to the shard of its group."""
