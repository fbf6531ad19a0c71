"""The decisions of the commands that repair the data directory of a stopped node."""
