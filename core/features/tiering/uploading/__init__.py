"""The uploads of a partition's leader, and the retention of what it has uploaded."""
