"""The state of one node, its start and stop, how it applies metadata, and the hooks of its features."""
