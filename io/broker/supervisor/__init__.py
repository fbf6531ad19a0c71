"""This package runs several nodes on one machine, for `odradek cluster serve`."""
