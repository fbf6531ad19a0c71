"""The figures of mirrored partitions."""

from odradek.core.features.mirroring.broker.metrics import TABLES
from odradek.core.wire.mirrors import ANY
from tests.support.mirrored import ScriptedMirror, source_batch
from tests.support.readings import readings


def test_the_last_report_is_shown_until_the_promotion() -> None:
    mirror = ScriptedMirror()
    lab = mirror.cluster.labs[1]

    def shown() -> dict[str, float]:
        found = readings(lab, TABLES).items()
        return {key.removeprefix("odradek_mirror_").removesuffix("{topic=copy,partition=0}"): it for key, it in found}

    assert shown() == {"stopped": 0, "resets": 0}
    mirror.reset(0)
    mirror.append(0, source_batch(0, 1))
    mirror.append(ANY, source_end=9, current_ms=5000, problem="the source is gone")
    found = shown()
    assert 0 <= lab.wall - 1000 * found.pop("report_timestamp_seconds") + 1 < 1000
    assert found == {"lag_records": 7, "current_timestamp_seconds": 5, "stopped": 1, "resets": 1}
    mirror.promote()
    assert shown() == {}
