"""The periodic work on a node's logs: retention, compaction and the scrub."""
