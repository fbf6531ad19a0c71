"""This module lists every table of metrics that a node has: those of the kernel, and those of each feature."""

from itertools import chain

from odradek.core.features.installed import INSTALLED
from odradek.core.metrics import clients, cluster, compaction, own, replicas, trash

TABLES = (
    *cluster.TABLES,
    *clients.TABLES,
    *replicas.TABLES,
    *compaction.TABLES,
    *trash.TABLES,
    *own.TABLES,
    *chain.from_iterable(feature.metric_tables() for feature in INSTALLED),
)
