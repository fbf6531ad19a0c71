"""This package implements the language TLA+: parsing, values, and compilation to Python. It is independent of Kafka and
of any particular specification."""
