"""This package finds the records that `odradek erase` removes, and erases them from a cluster or from a backup."""
