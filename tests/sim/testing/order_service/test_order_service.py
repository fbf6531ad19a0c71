"""An order service with an outbox charges each order exactly once, and publishes it at least once.

The scenario plays the payment provider, which loses one response in fifty after it has charged. It compares the results
with the orders that it reads back from the topic, so that `--kafka-shrink` can leave orders out.
"""

import json
from collections import Counter
from functools import partial
from pathlib import Path

import pytest

from odradek.sim.testing import ScenarioFailed, simulate
from odradek.sim.testing.stores.installation import find_postgres
from tests.sim.testing.databases.cases import require


async def scenario(bug, world):
    charges, keys = Counter(), set()

    def provider(request):
        key = request.headers.get("idempotency-key")
        if key is None or key not in keys:
            keys.add(key)
            charges[request.json()["id"]] += 1
        return {"status": "paid"}

    world.serve_http("http://localhost:7000", provider, timeouts=0.02)
    database = world.postgres()
    await database.query("create table orders (id text primary key); create table outbox (id text primary key)")
    await world.create_topic("orders", partitions=3)
    await world.create_topic("paid")
    world.produce("orders", [json.dumps({"id": f"order-{n}", "cents": 500}) for n in range(100)])
    for script in ("orders.py", "orders.py", "relay.py"):
        world.spawn(script, env={"BUG": bug, "DATABASE_URL": database.url}, cwd=str(Path(__file__).parent))

    await world.settled("orders")
    await world.eventually(lambda: database.query("select true from outbox having count(*) = 0"))
    ordered = {json.loads(message.value)["id"] for message in await world.read("orders")}
    published = {message.value.decode() for message in await world.read("paid")}
    assert sorted(order for order in ordered if charges[order] != 1) == []
    assert sorted(ordered - published) == []


def simulate_with(bug, seeds):
    require(find_postgres)
    # These bugs need no fault of a broker, so one node saves time.
    simulate(partial(scenario, bug), seeds, faults="services databases", nodes=1)


@pytest.mark.parametrize(
    ("bug", "advice"),
    [
        ("commit-first", "commit after processing"),
        ("no-key", "Send an idempotency key"),
        ("delete-first", "only after the ack"),
    ],
)
def test_each_bug_is_found_and_explained(bug, advice):
    with pytest.raises(ScenarioFailed, match=f"Cause: .*{advice}"):
        simulate_with(bug, range(50))


def test_the_correct_service_passes():
    simulate_with("", [0])
