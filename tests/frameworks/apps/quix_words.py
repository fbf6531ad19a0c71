"""Counts the words of the topic `words` with quixstreams, into the topic `counts`.  Argument: the bootstrap server."""

import sys

from quixstreams import Application

app = Application(
    broker_address=sys.argv[1],
    consumer_group="counting",
    auto_offset_reset="earliest",
    commit_interval=0.2,
    commit_every=100,
    consumer_extra_config={"session.timeout.ms": 6000, "heartbeat.interval.ms": 500},
)


def count(word, state):
    total = state.get("count", 0) + 1
    state.set("count", total)
    return total


app.dataframe(app.topic("words", value_deserializer="str")).apply(count, stateful=True).to_topic(app.topic("counts"))
app.run()
