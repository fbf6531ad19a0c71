"""This package saves a cluster to a backup, and restores it from a backup or from its bucket."""
