"""Writes the running sum of the topic `numbers` to `results` with quixstreams, exactly once.

Arguments: the bootstrap server; the number after whose output it hangs in its open transaction.
"""

import sys
import time

from quixstreams import Application

app = Application(
    broker_address=sys.argv[1],
    consumer_group="once",
    processing_guarantee="exactly-once",
    auto_offset_reset="earliest",
    commit_interval=0.2,
    commit_every=100,
    consumer_extra_config={"session.timeout.ms": 6000, "heartbeat.interval.ms": 500},
    # By default each process has an id of its own, and waits for the timeout of its predecessor's transaction.
    producer_extra_config={"transactional.id": "once"},
)


def add(number, state):
    state.set("sum", state.get("sum", 0) + number)
    return [number, state.get("sum")]


results = app.dataframe(app.topic("numbers")).apply(add, stateful=True).to_topic(app.topic("results"))
results.update(lambda result: time.sleep(600 if result[0] == int(sys.argv[2]) else 0))
app.run()
