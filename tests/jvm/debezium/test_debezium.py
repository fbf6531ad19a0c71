"""Connect with Debezium and PostgreSQL: each change arrives once and in order when the worker and a node are killed.

The same servers then make the journey into SQL and Iceberg, because starting them takes most of the time.
"""

import json
from contextlib import ExitStack

from tests.jvm.debezium.journey import Journey
from tests.jvm.debezium.postgresql import postgresql
from tests.jvm.debezium.worker import debezium
from tests.jvm.pipeline import pipeline

SNAPSHOT = range(-20, 0)


def change(value):
    """The operation and the new text of the row; None for a tombstone."""
    if value is None:
        return None
    event = json.loads(value)["payload"]
    return event["op"], event["after"] and event["after"]["text"]


def test_every_change_of_a_table_arrives_once_through_kills_and_reaches_iceberg(tmp_path):
    with postgresql() as (port, execute), pipeline(tmp_path, "shop.public.items") as run, ExitStack() as stack:
        execute("CREATE TABLE items (id int PRIMARY KEY, text text)")
        execute(f"INSERT INTO items SELECT id, 'old' FROM generate_series({SNAPSHOT[0]}, {SNAPSHOT[-1]}) id")
        journey = Journey(run, execute)
        stack.enter_context(debezium(run, port))
        run.read(len(SNAPSHOT), "of the snapshot")

        run.run_through_kills(lambda number: execute(f"INSERT INTO items VALUES ({number}, 'new {number}')"))
        execute("UPDATE items SET text = 'changed' WHERE id >= 0")
        execute("DELETE FROM items WHERE id < 0")
        run.read(3 * len(SNAPSHOT) + 2 * run.fed, "with the updates and deletions")
        journey.travel()

    found = {json.loads(key)["payload"]["id"]: list(map(change, values)) for key, values in run.by_key().items()}
    assert found == {
        **{number: [("r", "old"), ("d", None), None] for number in SNAPSHOT},
        **{number: [("c", f"new {number}"), ("u", "changed")] for number in range(run.fed)},
    }
