"""The pages that describe topics: the list; partitions, consumers and settings of one."""

from starlette.responses import Response

from odradek.io.client import Topic
from odradek.io.client.admin.configs import TOPIC, describe_configs
from odradek.io.tools.causes.topics import TopicObservations, observe_topics
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.listing import listing
from odradek.io.web.console.pages.groups import SORTS
from odradek.io.web.console.snapshot import Snapshot, TopicRow
from odradek.io.web.console.visit import TOPIC_ID, Visit

OBSERVE_WAIT_S = 4.0


def topic_of(visit: Visit) -> Topic:
    """The topic that the query names, as it is now."""
    name = visit.required("topic")
    with visit.client() as client:
        return client.topics((name,))[name]


def confirmed_topic(visit: Visit) -> Topic:
    """The topic of a form that removes or copies something. Raises `Rejected` if the form was shown for an earlier
    topic of that name."""
    topic = topic_of(visit)
    if is_other_topic(visit, topic):
        raise Rejected(f"Nothing was changed: topic {topic.name} was created again since this form was opened.", 409)
    visit.form_fields[TOPIC_ID] = topic.id.hex()
    return topic


def is_other_topic(visit: Visit, topic: Topic) -> bool:
    """Whether the form or the link was made for an earlier topic of the same name."""
    return visit.text(TOPIC_ID) not in ("", topic.id.hex())


def observed(visit: Visit, topic: Topic | None) -> TopicObservations | None:
    """Fetch the retention, the writers and the observations of a topic, which head each of its pages. An automatic
    refresh of the page fetches nothing."""
    if visit.automatic or topic is None:
        return None
    with visit.client() as client, client.deadline.within(OBSERVE_WAIT_S):
        return observe_topics(client, {topic.name: topic}, reads_records=visit.options.may_quote_keys)[topic.name]


def listed(visit: Visit) -> Response:
    snapshot = visit.snapshot()
    rows = [row for row in snapshot.topics.values() if visit.text("internal") or not row.internal]
    table = listing(visit, rows, ("name", "width", "records", "size", "rate", "lag"))
    return visit.render("topics", snapshot=snapshot, table=table, hidden=len(snapshot.topics) - len(rows))


def partitions(visit: Visit) -> Response:
    snapshot, topic = _row(visit)
    table = listing(visit, topic.partitions, name=lambda partition: str(partition.number))
    nodes = sorted({node for partition in table.rows for node in partition.replicas})
    down = {node.id for node in snapshot.nodes if node.up is False}
    return visit.render(
        "partitions",
        snapshot=snapshot,
        topic=topic,
        table=table,
        nodes=nodes,
        down=down,
        observed=observed(visit, _as_read(snapshot, topic)),
    )


def consumers(visit: Visit) -> Response:
    snapshot, topic = _row(visit)
    table = listing(visit, [snapshot.groups[name] for name in topic.groups], SORTS)
    return visit.render(
        "consumers", snapshot=snapshot, topic=topic, table=table, observed=observed(visit, _as_read(snapshot, topic))
    )


def settings(visit: Visit) -> Response:
    topic = topic_of(visit)
    with visit.client() as client:
        rows = describe_configs(client, TOPIC, (topic.name,))[topic.name]
    rows.sort(key=lambda setting: (not setting.own, setting.default))
    return visit.render("settings", topic=topic, table=listing(visit, rows), observed=observed(visit, topic))


def _as_read(snapshot: Snapshot, row: TopicRow) -> Topic | None:
    """Return the topic as the snapshot has read it, or None while the cluster cannot be read."""
    return None if snapshot.failure or snapshot.report is None else snapshot.report.reading.cluster.topics[row.name]


def _row(visit: Visit) -> tuple[Snapshot, TopicRow]:
    name, snapshot = visit.required("topic"), visit.snapshot()
    if name not in snapshot.topics and not visit.automatic:
        topic_of(visit)
        snapshot = visit.backend.watch.until(lambda new: name in new.topics)
    if name not in snapshot.topics:
        raise Rejected(f"Topic {name} is not in the last snapshot of the cluster.", 404)
    return snapshot, snapshot.topics[name]
