"""The data directory, and the effects of a node on its files."""
