"""This package formats what the commands of the simulator print."""
