"""Plain seeds send every shape of request that real clients send, and the responses to those requests are judged."""

from collections import Counter

import attrs

from odradek.core.wire.registry import APIS
from odradek.sim.clients.channel import Channel
from odradek.sim.clients.client import Client
from odradek.sim.clients.options import COMBINES
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform
from odradek.sim.workloads.request_shapes import COMBINING
from odradek.sim.workloads.table import DRAWN
from tests.support.request_shapes import ONE, SHAPES, shapes_of

SEEDS_MAX = 1000
SENDERS = {
    **dict.fromkeys(("transactional Produce", "AddPartitionsToTxn", "EndTxn"), ("source", "copier")),
    **dict.fromkeys(("AddOffsetsToTxn", "TxnOffsetCommit"), ("copier",)),
    **dict.fromkeys(("OffsetCommit", "OffsetFetch"), ("committer", "monitor")),
    "DeleteRecords": ("admin",),
}
"""For some APIs, the kinds of clients that send most shapes. Seeds without them are skipped, to save time."""


def may_send(plan, api):
    return any(client.options.get(COMBINES) for client in plan.clients if client.kind in SENDERS.get(api, COMBINING))


def test_plain_seeds_send_every_shape_that_real_clients_send(monkeypatch):
    """Only the ordinary clients count, whose responses the checkers judge: no hostile or scripted one."""
    sent = Counter()
    send_request = Channel.send_request

    def recording(channel, number, body, *more, **named):
        if isinstance(channel.owner, Client) and channel.owner.plan.kind in COMBINING:
            sent.update(shapes_of(body, [APIS[pending.key].name for pending in channel.pending]))
        send_request(channel, number, body, *more, **named)

    monkeypatch.setattr(Channel, "send_request", recording)
    for seed in range(SEEDS_MAX):
        plan = draw_plan(str(seed), workloads=(DRAWN,))
        missing = {shape.api for shape in SHAPES - sent.keys()}
        if not any(may_send(plan, api) for api in missing & SENDERS.keys() or missing):
            continue
        outcome = perform(attrs.evolve(plan, tied=False), hashed=False)
        assert outcome.code == OK, f"seed {seed}: {outcome.rule}: {outcome.what}"
        print(
            seed,
            outcome.steps,
            len(SHAPES - sent.keys()),
            sorted(SHAPES - sent.keys()) if len(SHAPES - sent.keys()) < 5 else "",
        )
        if sent.keys() >= SHAPES:
            break

    assert sorted(SHAPES - sent.keys()) == []
    produced = {shape: count for shape, count in sent.items() if shape.api.endswith("Produce")}
    assert sum(count for shape, count in produced.items() if shape.trait.startswith(ONE)) > sum(produced.values()) / 3
