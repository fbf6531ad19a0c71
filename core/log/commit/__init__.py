"""The group commit, which makes all logs of a data directory durable together, and its background work."""
