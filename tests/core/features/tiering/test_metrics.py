"""Figures of the bucket."""

from odradek.core import effects as ef
from odradek.core.events import DENIED
from odradek.core.features.tiering.metrics import KAFKA, TABLES
from tests.support.lab import Lab
from tests.support.readings import readings
from tests.support.tiers import CHECK_MS, fill, filled, log_of


def test_uploads_and_their_failures_are_counted():
    lab, client = filled(12)
    before = readings(lab, TABLES)
    lab.fail = lambda effect: DENIED if isinstance(effect, ef.PutObject) else None
    fill(lab, client, range(12, 30))
    lab.sleep(3 * CHECK_MS)
    after = readings(lab, TABLES)

    assert (
        before[f"{KAFKA}copybytes_total{{topic=t}}"]
        >= before[f"{KAFKA}logsizebytes{{topic=t}}"]
        == log_of(lab).tier.size
    )
    assert (before["odradek_bucket_failing"], after["odradek_bucket_failing"]) == (0, 1)
    assert after["odradek_bucket_requests_total{operation=put,result=denied}"] > 0
    assert after["odradek_bucket_pending_bytes"] == after[f"{KAFKA}copylagbytes{{topic=t}}"] > 18 * 100


def test_a_node_without_a_bucket_has_none():
    assert readings(Lab().boot(), TABLES) == {}
