"""These functions do what `odradek trash` does, on a `Lab` or a `LabCluster`."""

from types import SimpleNamespace

from odradek.core.wire.trash import EmptyTrashRequest
from odradek.io.client.admin import trash
from tests.support.exchanges import deletion
from tests.support.lab import Lab


def request(target, body, node=None):
    if isinstance(target, Lab):
        return target.connect().request(body)
    return target.request(node or max(target.labs), body)


def reports(target):
    nodes = [target.node.broker.config.node_id] if isinstance(target, Lab) else sorted(target.labs)
    brokers = [node for node in nodes if isinstance(target, Lab) or "broker" in target.roles[node]]
    links = {node: SimpleNamespace(ask=lambda body, node=node: request(target, body, node)) for node in brokers}
    return [trash._trash_at(link, node) for node, link in links.items()]


def items(target):
    return trash.items_of(reports(target))


def reasons(target):
    return [item.summary.reason for item in items(target)]


def restoring(target, name, position=-1):
    """Return the request that restores one of the topics in the trash, by default the newest, as `name`."""
    return trash.restore_request(reports(target), [item for item in items(target) if item.is_topic][position], name)


def restore(target, name, position=-1):
    return request(target, restoring(target, name, position)).topics[0]


def erase_topic(client, name):
    """Delete a topic, and erase it from the trash."""
    (deleted,) = client.request(deletion(name)).responses
    assert client.request(EmptyTrashRequest(topic_ids=(deleted.topic_id,))).error_code == 0


def as_client(target):
    """Return as much of an `io.client.Client` as the functions for the trash need."""
    nodes = {report.node: report.node for report in reports(target)}

    def link(node=None):
        return SimpleNamespace(ask=lambda body: request(target, body, node))

    return SimpleNamespace(nodes=lambda: nodes, at=link, node=link, controller=link, retry=lambda act: act())


def empty(target, name):
    """Do what `odradek trash empty NAME --execute` does."""
    selected = trash.select_to_erase(items(target), name)
    assert selected, name
    trash.erase(as_client(target), selected, whole_topics=selected)
