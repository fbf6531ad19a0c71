"""This package plans and performs the reassignments that balance a cluster."""
