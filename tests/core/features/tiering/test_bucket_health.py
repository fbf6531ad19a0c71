"""What a broker says about its bucket."""

from random import Random

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.features.tiering.bucket import bucket_health
from odradek.core.features.tiering.key import TIERING
from odradek.core.features.tiering.uploading import backlog
from tests.support.backups import WITH_BACKUP
from tests.support.bucket_findings import reported_state
from tests.support.tiers import fill, filled, tiered_lab


def state(lab):
    return reported_state(lab).bucket


def lines(lab):
    texts = (bucket_health.FAILS, bucket_health.WORKS, backlog.BEHIND, backlog.CAUGHT_UP)
    return [note.text for note in lab.notes if note.text in texts]


def failing(why, kinds=ef.ObjectEffect, chance=lambda: True):
    return lambda effect: why if isinstance(effect, kinds) and chance() else None


def test_single_failures_are_no_trouble():
    lab, rng = tiered_lab(WITH_BACKUP), Random(1)
    lab.fail = failing(ev.UNAVAILABLE, chance=lambda: rng.random() < 0.2)
    lab.sleep(100_000)

    assert TIERING.if_loaded(lab.node.broker).store_requests.health.requests["put", "unavailable"] > 5
    assert lines(lab) == []


def stalled():
    lab, client = filled(10)
    lab.hold = lambda effect: isinstance(effect, ef.PutObject)
    fill(lab, client, range(10, 40))
    lab.sleep(5000)
    assert state(lab).behind_ms is None
    assert state(lab).pending > 30 * 100
    return lab


def test_uploads_that_take_long_are_behind_until_they_are_done():
    lab = stalled()
    lab.sleep(bucket_health.BEHIND_MS)
    assert state(lab).behind_ms >= bucket_health.BEHIND_MS

    lab.hold = lambda effect: False
    lab.release()
    lab.sleep(5000)
    assert (state(lab).behind_ms, lines(lab)) == (None, [backlog.BEHIND, backlog.CAUGHT_UP])
