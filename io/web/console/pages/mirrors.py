"""This page lists the mirrored topics, beginning with those whose mirroring makes no progress. If the URL's parameter
`mirrored` names a topic, it lists that topic's partitions."""

from starlette.responses import Response

from odradek.io.tools.mirror.status import ORDER, STOPPED, by_topic
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.listing import listing
from odradek.io.web.console.visit import Visit


def listed(visit: Visit) -> Response:
    snapshot = visit.snapshot()
    rows, name = snapshot.mirrors, visit.text("mirrored")
    if name and not (rows := [row for row in rows if row.place.topic == name]):
        raise Rejected("No mirrored topic has this name.", 404)
    topics = by_topic(rows)
    if name:
        table = listing(visit, sorted(rows, key=lambda row: ORDER.index(row.state)), name=lambda row: str(row.place))
    else:
        table = listing(visit, sorted(topics, key=lambda topic: ORDER.index(topic.state)))
    return visit.render(
        "mirrors",
        snapshot=snapshot,
        name=name,
        table=table,
        topics=topics,
        partitions=len(rows),
        stopped=sum(row.state == STOPPED for row in rows),
        lag=sum(row.lag or 0 for row in rows),
        lag_s=max((row.lag_s for row in rows if row.lag_s is not None), default=None),
    )
