"""Writes the squares of the topic `numbers` to `results` with faust, exactly once.

Arguments: the bootstrap server; the number after whose output it hangs in its open transaction.

It commits between two events.  The periodic commit of faust runs beside the agent: it commits all output so far, but
only the offsets of finished events, so after a crash some output is written again.
"""

import asyncio
import sys

import faust

HANGS_AT = int(sys.argv[2])

app = faust.App(
    "once",
    broker=f"kafka://{sys.argv[1]}",
    processing_guarantee="exactly_once",
    topic_partitions=1,
    broker_commit_interval=600,
    broker_session_timeout=6,
    broker_heartbeat_interval=0.5,
    stream_recovery_delay=0,
    web_enabled=False,
)
results = app.topic("results")


@app.agent(app.topic("numbers"))
async def square(numbers):
    async for number in numbers:
        if number % 100 == 1:
            await app.commit(None)
        await results.send(key=b"all", value=[number, number * number])
        if number == HANGS_AT:
            await asyncio.sleep(600)


@app.agent(results)
async def ignore(stream):
    """Faust writes in its transaction only to topics that it also consumes."""
    async for _ in stream:
        pass


sys.argv[1:] = ["worker", "--without-web", "--loglevel", "info"]
app.main()
