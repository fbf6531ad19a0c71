"""The log lines of a node."""
