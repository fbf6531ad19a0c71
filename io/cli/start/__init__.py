"""The commands that start nodes on this machine, and make them fail in tests."""
