"""What Odradek reports beyond Kafka's APIs names no topic that the client may not describe."""

import json

from odradek.core.features.groups.handlers.share_state_change import STATE_LOST
from odradek.core.features.groups.history import events
from odradek.core.features.groups.history.events import GroupEvent
from odradek.core.log.files.losses import Loss
from odradek.core.types import HIDDEN_NAME
from odradek.core.wire.group_history import DescribeGroupHistoryRequest
from odradek.core.wire.mirrors import DescribeMirrorsRequest
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.core.wire.tiers import DescribeTiersRequest
from odradek.io.tools.health.evidence import Evidence, NodeEvidence, parse_state
from odradek.io.tools.health.findings import BUCKET_LOST, DATA_LOSS, QUARANTINE
from odradek.io.tools.health.judgement import judge
from tests.support import tiers
from tests.support.consumers import Scene
from tests.support.exchanges import create
from tests.support.mirrored import ScriptedMirror
from tests.support.secured import SETTINGS, as_user, grant, secured


def node_state(client):
    return bytes(client.request(DescribeNodeStateRequest()).state).decode()


def findings(state):
    """What health makes of the state of one node, by the kind of finding."""
    health = judge(Evidence(0, nodes={1: NodeEvidence(1, None, state=parse_state(state))}))
    return {finding.kind: finding for finding in health.findings}


def test_the_history_of_a_group_only_counts_the_partitions_of_hidden_topics():
    scene = Scene(1, **SETTINGS)
    scene.create("secret", 2)
    scene.settle(scene.joined("a", subscribed_topic_names=("t", "secret")))
    scene.group.history.add(GroupEvent(0, STATE_LOST, {"topic": "secret", "partitions": "0"}))
    scene.group.history.add(GroupEvent(0, events.LEFT, {"member": "b", "reason": "metadata of secret has changed"}))
    grant(scene.client, "DESCRIBE GROUP g", "DESCRIBE TOPIC t")
    app = as_user(scene.lab.connect())

    def history():
        return bytes(app.request(DescribeGroupHistoryRequest(group_id="g")).history).decode()

    partly = history()
    assert "secret" not in partly
    assert ([row[0] for row in json.loads(partly)["partitions"]], json.loads(partly)["hidden_partitions"]) == (["t"], 2)
    grant(scene.client, "DESCRIBE TOPIC secret")
    whole = history()
    assert (whole.count("secret"), json.loads(whole)["hidden_partitions"]) == (4, 0)
    assert len(json.loads(whole)["events"]) == len(json.loads(partly)["events"])


def test_tiered_topics_are_listed_only_with_the_right_to_describe_them():
    lab, root = tiers.filled(lab=tiers.tiered_lab(SETTINGS))
    grant(root, "DESCRIBE CLUSTER")
    app = as_user(lab.connect())

    assert list(app.request(DescribeTiersRequest()).topics) == []
    grant(root, "DESCRIBE TOPIC t")
    assert [topic.name for topic in app.request(DescribeTiersRequest()).topics] == ["t"]


def test_a_hidden_mirrored_topic_is_neither_listed_nor_named_as_the_next_page():
    mirror = ScriptedMirror(attach=False, **SETTINGS)
    for name in ("open", "secret"):
        assert not mirror.attach(name=name, num_partitions=2).error_code
    grant(mirror.cluster.client(1), "DESCRIBE TOPIC open")
    app = as_user(mirror.cluster.client(1))

    for named in (None, ("open", "secret")):
        response = app.request(DescribeMirrorsRequest(topics=named, with_partitions=True))
        assert ([topic.name for topic in response.topics], response.next_topic) == (["open"], None)


def test_health_counts_the_damaged_logs_and_the_losses_of_hidden_topics():
    lab, root, app = secured("open", "secret", "secret2")
    grant(root, "DESCRIBE_CONFIGS CLUSTER", "DESCRIBE TOPIC open")
    for name in ("open", "secret", "secret2"):
        lab.act(lambda now, out, name=name: tiers.log_of(lab, name).quarantine("a bad sector", out))
    losses = lab.node.broker.open_trash().losses.stored.by_number
    losses[1] = Loss(1, "secret", 0, 5, 9, 0, "secret-0/5.log", 9)
    losses[2] = Loss(2, "secret-and-deleted", 0, 5, 9, 0)

    state = node_state(app)

    assert "secret" not in state
    assert len(set(parse_state(state).quarantined)) == 3
    assert (findings(state)[QUARANTINE].amount, findings(state)[DATA_LOSS].amount) == (3, 2)
    assert "open" in findings(state)[QUARANTINE].text
    assert HIDDEN_NAME not in node_state(root)


def test_health_reports_the_lost_objects_of_a_hidden_topic_without_its_name():
    lab = tiers.tiered_lab(SETTINGS)
    root = lab.connect()
    create(root, "secret", **tiers.TIERED)
    tiers.fill(lab, root, range(20), "secret")
    lab.sleep(2 * tiers.CHECK_MS)
    grant(root, "DESCRIBE_CONFIGS CLUSTER")
    for name in [name for name in lab.objects if name.endswith(".log")]:
        del lab.objects[name]
    lab.sleep(tiers.GARBAGE_MS)

    state = node_state(as_user(lab.connect()))

    assert "delete-records secret:0" in findings(node_state(root))[BUCKET_LOST].advice
    assert "secret" not in state
    assert "delete-records" not in findings(state)[BUCKET_LOST].advice
