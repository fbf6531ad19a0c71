"""After damage, the simulator requires that the repaired cluster serves new requests."""

from pathlib import Path

import pytest

from odradek.sim.clients import messages
from odradek.sim.operating.service import IN_SERVICE, NEW_TOPIC
from odradek.sim.plans.plan import from_json
from odradek.sim.run import OK, perform

DAMAGED = from_json((Path(__file__).parent / "damaged-single-node.json").read_text())


def test_a_repaired_node_counts_as_back_in_service():
    outcome = perform(DAMAGED, hashed=False)

    assert (outcome.code, outcome.tallies[IN_SERVICE]) == (OK, 1)


@pytest.mark.parametrize("builder", ["produce", "fetch"])
def test_a_partition_that_serves_no_new_record_fails_the_run(monkeypatch, builder):
    """The requests for the new topic go to a partition that does not exist, so the node rejects them."""
    build, new, missing = getattr(messages, builder), (NEW_TOPIC.name, 0), (NEW_TOPIC.name, 1)

    def misdirected(target, *args, **options):
        if builder == "produce":
            return build(missing if target == new else target, *args, **options)
        return build([(missing if name == new else name, position) for name, position in target], *args, **options)

    monkeypatch.setattr(messages, builder, misdirected)

    outcome = perform(DAMAGED, hashed=False)

    assert outcome.rule == "ServiceReturns"
    assert f"{NEW_TOPIC.name}-0 does not serve a new record" in outcome.what
