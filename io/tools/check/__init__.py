"""This package checks whether a cluster is ready for production.  It works with any Kafka, and changes nothing.

`evidence` and `sampling` read the cluster.  The checks are in `storage`, `defaults`, `failover`, `security` and
`applications`, and yield the values of `findings`.  `report` has the table of all checks, runs them, and applies the
waivers.

Invariant: a cluster that is called ready goes on serving when any one node is killed.  `tests/io/tools/kill_each.py`
tries that on drawn clusters.
"""
