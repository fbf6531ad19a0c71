"""This package compares a cluster with declarations, and changes the cluster to match them. It works with any Kafka.

    files --entries.py--> Declared --+
                                     +--planning.py--> Plan: printed by the preview, and run by `--execute`
    cluster --reading.py--> Declared +--export.py----> a file

`topics.py`, `settings.py`, `users.py`, `quotas.py` and `acls.py` each plan one kind of resource.
"""
