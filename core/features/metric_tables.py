"""This module lists every table of metrics that a node has."""

from odradek.core.features.mirroring.broker import metrics as mirrors
from odradek.core.features.share_partitions import metrics as shares
from odradek.core.features.telemetry import metrics as pushed
from odradek.core.features.tiering import metrics as bucket
from odradek.core.features.transactions import metrics as transactions
from odradek.core.metrics import clients, cluster, compaction, own, replicas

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
