"""This package has the state of the schema registry and its decisions, without clock or network."""
