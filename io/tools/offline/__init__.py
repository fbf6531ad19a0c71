"""This package reads and verifies a data directory without a node, for `odradek log`."""
