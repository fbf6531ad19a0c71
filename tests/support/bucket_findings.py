"""These helpers return the health findings about the buckets of nodes in a `Lab`, and provoke such findings."""

import json
from types import SimpleNamespace

from odradek.core.requests.node_state import _state
from odradek.core.types import Now
from odradek.io.tools.health.bucket import conflicts_with_bucket, unreadable_records
from odradek.io.tools.health.evidence import parse_state
from tests.support.exchanges import TOPIC, alter
from tests.support.tiers import (
    CHECK_MS,
    stored,
)


def reported_state(lab):
    return parse_state(json.dumps(_state(lab.node.broker, str, Now(lab.mono, lab.wall))))


def findings(*labs):
    states = [reported_state(lab) for lab in labs]
    nodes = [SimpleNamespace(id=state.node, state=state) for state in states]
    return [*unreadable_records(nodes), *conflicts_with_bucket(nodes)]


def named(lab, kind, offset):
    return next(name.text for name in stored(lab) if (name.kind, name.offset) == (kind, offset))


def expire_locally(lab, client):
    assert alter(client, TOPIC, "t", local_retention_bytes="1").error_code == 0
    lab.sleep(15 * CHECK_MS)
