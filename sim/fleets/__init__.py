"""This package runs many seeds at once: fleets, searches, mutations, and the check of determinism."""
