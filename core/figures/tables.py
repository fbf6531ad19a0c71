"""This module lists every table of metrics that a node has."""

from odradek.core.figures import (
    bucket,
    clients,
    cluster,
    compaction,
    mirrors,
    own,
    pushed,
    replicas,
    shares,
    transactions,
)

TABLES = (
    *cluster.TABLES,
    *clients.TABLES,
    *replicas.TABLES,
    *compaction.TABLES,
    *transactions.TABLES,
    *shares.TABLES,
    *mirrors.TABLES,
    *bucket.TABLES,
    *own.TABLES,
    *pushed.TABLES,
)
