"""This package hosts the shards of coordinators: state machines whose state is a partition of an internal topic."""
