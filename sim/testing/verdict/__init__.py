"""This package is `sim service`: it judges the runs of a service with faults against runs without faults."""
