"""Figures of compaction."""

from odradek.core.metrics.compaction import TABLES
from tests.support.compacting import LARGE, Compacted
from tests.support.readings import readings


def test_a_pass_is_counted() -> None:
    found = readings(Compacted().write("a=1 a=2 a=3", LARGE).wait().lab, TABLES)
    assert (found["odradek_compaction_passes_total"], found["odradek_compaction_removed_records_total"]) == (1, 2)
    assert found["odradek_compaction_input_bytes_total"] > found["odradek_compaction_output_bytes_total"] > 0
    assert found["kafka_log_logcleanermanager_uncleanable_partitions_count"] == 0
