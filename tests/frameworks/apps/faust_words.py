"""Counts the words of the topic `words` with faust, into the topic `counts`.  Argument: the bootstrap server."""

import sys

import faust

app = faust.App(
    "counting",
    broker=f"kafka://{sys.argv[1]}",
    topic_partitions=2,
    broker_commit_interval=0.2,
    broker_session_timeout=6,
    broker_heartbeat_interval=0.5,
    stream_recovery_delay=0,
    web_enabled=False,
)
totals = app.Table("totals", default=int)
counts = app.topic("counts")


@app.agent(app.topic("words", value_serializer="raw"))
async def count(words):
    async for word in words:
        totals[word.decode()] += 1
        await counts.send(key=word, value=totals[word.decode()])


sys.argv[1:] = ["worker", "--without-web", "--loglevel", "info"]
app.main()
