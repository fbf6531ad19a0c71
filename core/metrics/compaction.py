"""This module defines the metrics of compaction: those of Apache Kafka's log cleaner, and totals of our own.

A node has these metrics once it has had a compacted topic.
"""

from operator import attrgetter

from odradek.core.metrics.metric import Kind, Metric, Table

PASS, CHOICE, OWN = "kafka_log_logcleaner", "kafka_log_logcleanermanager", "odradek_compaction"

CLEANER = Table(
    lambda source: () if source.node.broker.cleaner is None else (source.node.broker.cleaner,),
    each=(
        Metric(
            f"{CHOICE}_max_dirty_percent",
            "Dirty share of the dirtiest log.",
            lambda cleaner: int(100 * cleaner.dirtiest),
        ),
        Metric(
            f"{CHOICE}_uncleanable_partitions_count",
            "Logs whose last pass failed.",
            lambda cleaner: len(cleaner.backoffs),
        ),
        Metric(f"{PASS}_max_clean_time_secs", "Duration of the last pass.", lambda cleaner: cleaner.last_ms / 1000),
        Metric(
            f"{PASS}_max_buffer_utilization_percent",
            "How full the key map of the last pass was.",
            attrgetter("last.map_percent"),
        ),
        Metric(
            f"{PASS}_max_compaction_delay_secs",
            "By how much a log exceeds max.compaction.lag.ms, at most.",
            lambda cleaner: cleaner.late_ms / 1000,
        ),
        Metric(f"{OWN}_running", "1 during a pass.", lambda cleaner: int(cleaner.running is not None)),
        Metric(f"{OWN}_passes_total", "Passes that replaced segments.", attrgetter("passes"), Kind.COUNTER),
        Metric(f"{OWN}_input_bytes_total", "Bytes of replaced segments.", attrgetter("bytes_in"), Kind.COUNTER),
        Metric(f"{OWN}_output_bytes_total", "Bytes of compacted copies.", attrgetter("bytes_out"), Kind.COUNTER),
        Metric(f"{OWN}_removed_records_total", "Records that were removed.", attrgetter("removed"), Kind.COUNTER),
    ),
)

TABLES = (CLEANER,)
