"""This package remembers the recent events of each group, for `odradek group explain`."""
