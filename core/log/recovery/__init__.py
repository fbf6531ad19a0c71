"""The opening of a data directory and its logs after a clean shutdown or a crash."""
