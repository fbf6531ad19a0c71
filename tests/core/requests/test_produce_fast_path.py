"""Produce requests get the same bytes on the short way and on the general one."""

from random import Random

import pytest

from odradek.core.effects import Append, Sync
from odradek.core.limits import Limits
from odradek.core.requests.produce import fast
from odradek.core.wire.metadata import MetadataRequest
from tests.support.exchanges import altering, batch, creation, deletion, fetching, production
from tests.support.secured import acl, grant, granting, limiting, revoking, secured

CHANGES = (
    (deletion("t"), creation("t", 2)),
    (revoking(), granting(acl("ALL TOPIC t"))),
    tuple(altering(2, "t", message_timestamp_type=kind) for kind in ("LogAppendTime", None)),
    tuple(altering(2, "t", max_message_bytes=most) for most in ("100", None)),
    tuple(limiting({"user": "app"}, producer_byte_rate=rate) for rate in (5, 300)),
)


def lived(seed, short=True):
    """What a producer was sent, and what is stored, while its topic, rights, quota and disk change."""
    rng = Random(seed)
    lab, root, app = secured("t", limits=Limits(parked_requests=6))
    grant(root, "ALL TOPIC t")
    if not short:
        for served in lab.node.broker.handlers_by_listener[0].values():
            served.original = None
    version, acks, sequence, topic = 7 + seed % 7, (-1, 1)[seed % 2], 0, lab.node.broker.topics["t"]
    for step in range(400):
        if step % 40 in (30, 36):
            root.send(CHANGES[step // 40 % len(CHANGES)][step % 40 == 36])
        topic = lab.node.broker.topics.get("t", topic)
        sequence = max(0, sequence + rng.choice((1, 1, 1, 1, 0, -1)))
        producer = {"producer_id": step // 20, "producer_epoch": 0, "base_sequence": sequence}
        more = rng.choice([{}] * 3 + [producer] * 12 + [producer | {"transactional": True}])
        data = batch(rng.randbytes(rng.randrange(200)), **more) if rng.random() < 0.95 else b"no batch"
        app.send(production("t", data, rng.choice([0] * 20 + [1, -1]), acks, topic.id), version)
        match rng.randrange(30):
            case 0:
                lab.hold = lambda effect: isinstance(effect, Sync)
            case 1:
                app.send(rng.choice((MetadataRequest(topics=()), fetching("t", (0, 0)))), 12)
            case 2 | 3:
                lab.sleep(1_100)
            case 4 | 5 | 6:
                lab.hold = lambda effect: False
                lab.release()
        if step == 395:
            lab.fail = lambda effect: "ENOSPC" if isinstance(effect, Append) and effect.cumulative else None
    general = lab.node.broker.sessions[app.conn].decoded_produces
    app.close()
    lab.release()
    return (lab.sent, lab.files, topic.traffic.produces, len(lab.node.broker.parked)), general


@pytest.mark.parametrize("seed", range(14))
def test_both_ways_send_and_store_the_same(seed):
    mixed, general = lived(seed)

    assert lived(seed, short=False) == (mixed, 400)
    assert 30 < general < 350


@pytest.mark.interpreted
def test_a_version_that_the_fast_path_does_not_name_is_always_decoded(monkeypatch):
    monkeypatch.setattr(fast, "FORM_VERSIONS", (7,))

    _, general = lived(1)  # This seed sends version 8.

    assert general == 400
