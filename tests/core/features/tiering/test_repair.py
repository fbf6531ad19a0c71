"""Uploading a lost part again from the local log."""

from odradek.core.features.tiering import repair
from odradek.sim.world.bucket import damaged
from tests.support.bucket_findings import expire_locally, findings, named
from tests.support.tiers import (
    filled,
    log_of,
    read_from,
    value,
)


def test_a_damaged_part_is_uploaded_again_before_its_records_leave_the_disk():
    lab, client = filled(30, local_retention_bytes="-1")
    part = named(lab, "0.log", 10)
    lab.objects[part] = damaged(lab.objects[part])
    expire_locally(lab, client)

    assert lab.noted(repair.REPAIRED)
    assert (log_of(lab).start, findings(lab)) == (25, [])
    assert read_from(lab, client, 0) == list(map(value, range(30)))
