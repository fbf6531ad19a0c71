"""This package is the schema registry, with its client."""
