"""The commands that copy and recover data."""
