"""The pages about the whole cluster: the overview, its nodes, the settings of one broker."""

from heapq import nlargest

from starlette.responses import Response

from odradek.io.client.admin.configs import BROKER, describe_configs
from odradek.io.web.console.listing import listing
from odradek.io.web.console.visit import INT32_MAX, Visit

SHOWN = 5


def overview(visit: Visit) -> Response:
    health = visit.health()
    snapshot = visit.snapshot()
    topics = [topic for topic in snapshot.topics.values() if not topic.internal]
    disks = [disk for node in snapshot.nodes for disk in node.disks]
    behind = [group for group in snapshot.groups.values() if group.lag or group.is_troubled]
    behind.sort(key=lambda group: (group.status or 0, group.lag or 0), reverse=True)
    connect = visit.backend.kafka_connect
    return visit.render(
        "overview",
        failed_connectors=[] if connect is None else connect.failed_connectors(),
        snapshot=snapshot,
        health=health,
        history=visit.backend.watch.history,
        topics=topics,
        stored=sum(disk.size for disk in disks) if disks and all(node.disks for node in snapshot.nodes) else None,
        fullest=max((disk for disk in disks if disk.used is not None), key=lambda disk: disk.used or 0, default=None),
        largest=nlargest(SHOWN, topics, key=lambda topic: topic.size or 0),
        behind=behind[:SHOWN],
        left_out=behind[SHOWN:],
    )


def nodes(visit: Visit) -> Response:
    health = visit.health()
    snapshot = visit.snapshot()
    return visit.render("cluster", snapshot=snapshot, health=health, table=listing(visit, snapshot.troubled))


def broker(visit: Visit) -> Response:
    name = str(visit.number("id", 0, INT32_MAX))
    with visit.client() as client:
        settings = describe_configs(client, BROKER, (name,))[name]
    return visit.render(
        "broker", name=name, table=listing(visit, sorted(settings, key=lambda setting: setting.default))
    )
