"""This package checks whether a cluster is ready for production.  It works with any Kafka, and changes nothing.

`evidence` and `sampling` read the cluster.  The checks are in `storage`, `security` and `applications`, and yield the
values of `findings`.  `report` has the table of all checks, runs them, and applies the waivers.
"""
