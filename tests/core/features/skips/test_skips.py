"""With `emulate.kafka`, a node warns of a group that skips the first records of an added partition or a new topic."""

import pytest

from odradek.core.base.notes import EMULATED_HAZARD
from odradek.core.features.skips import service
from odradek.core.features.skips.key import SKIPS
from odradek.core.wire.membership import FindCoordinatorRequest
from odradek.sim.clients.scripted.requests import topic_growth
from tests.support.exchanges import (
    batch,
    booted,
    commit,
    committed,
    create,
    creation,
    deletion,
    fetch,
    fetching,
    find,
    offset_fetching,
    produce,
    production,
)
from tests.support.lab_cluster import LabCluster

ON = {"emulate.kafka": "true"}
THREE = batch(b"a", b"b", b"c")


def hazards(*labs):
    fields = [note.fields for lab in labs for note in lab.notes if note.text == EMULATED_HAZARD]
    return [(found["group"], found["partition"], found["first"], found["last"]) for found in fields]


def warned(lab):
    lab.sleep(1)
    return hazards(lab)


def reading_group(config=ON):
    """Return a node, and a consumer of the group `g` that has read and committed the topic `t`."""
    lab, consumer = booted(config=config)
    create(consumer, "t")
    find(consumer, "g")
    produce(consumer, "t", THREE)
    committed(consumer, "g", "t")
    fetch(consumer, "t", 0)
    commit(consumer, "g", "t", 3)
    lab.sleep(1)
    return lab, consumer


def grow(lab):
    admin = lab.connect()
    admin.request(topic_growth("t", 2))
    produce(admin, "t", THREE, index=1)


def recreate(lab):
    admin = lab.connect()
    admin.request(deletion("t"))
    create(admin, "t")
    produce(admin, "t", THREE)


@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize(("offset", "expected"), [(3, [("g", 1, 0, 2)]), (0, [])])
def test_a_group_that_begins_at_the_end_of_an_added_partition_is_reported(is_restarted, offset, expected):
    lab, consumer = reading_group()
    grow(lab)
    if is_restarted:
        consumer.close()
        consumer = lab.connect()

    committed(consumer, "g", "t", 1)
    fetch(consumer, "t", offset, 1)

    assert warned(lab) == expected


def test_a_partition_that_joins_a_fetch_session_is_reported():
    lab, consumer = reading_group()
    session_id = consumer.request(fetching("t", (0, 3), session=(0, 0)), 12).session_id
    consumer.request(fetching("t", session=(session_id, 1)), 12)
    grow(lab)

    committed(consumer, "g", "t", 1)
    consumer.request(fetching("t", (1, 3), session=(session_id, 2)), 12)

    assert warned(lab) == [("g", 1, 0, 2)]


@pytest.mark.parametrize("commits_old_position", [False, True])
def test_a_running_consumer_that_keeps_its_position_in_a_recreated_topic_is_reported(commits_old_position):
    lab, consumer = reading_group()
    recreate(lab)
    if commits_old_position:
        commit(consumer, "g", "t", 3)
        committed(consumer, "g", "t")

    fetch(consumer, "t", 3)

    assert warned(lab) == [("g", 0, 0, 2)]


@pytest.mark.parametrize(("reset", "expected"), [(3, [("g", 0, 0, 2)]), (0, [])])
def test_a_position_beyond_the_recreated_topic_counts_only_after_its_reset(reset, expected):
    lab, consumer = reading_group()
    recreate(lab)

    fetch(consumer, "t", 50)
    fetch(consumer, "t", reset)

    assert warned(lab) == expected


def test_a_group_that_reconnects_after_it_has_begun_is_not_reported():
    lab, consumer = reading_group()
    grow(lab)
    committed(consumer, "g", "t", 1)
    fetch(consumer, "t", 0, 1)
    lab.sleep(1)

    successor = lab.connect()
    committed(successor, "g", "t", 1)
    fetch(successor, "t", 3, 1)

    assert warned(lab) == []


@pytest.mark.parametrize("is_closed", [False, True])
def test_a_new_group_with_the_same_client_id_may_begin_at_the_end(is_closed):
    lab, consumer = reading_group()
    if is_closed:
        consumer.close()
    recreate(lab)

    newcomer = lab.connect()
    committed(newcomer, "new", "t")
    fetch(newcomer, "t", 3)

    assert warned(lab) == []


def test_an_offset_that_was_set_in_the_recreated_topic_is_not_reported():
    lab, consumer = reading_group()
    consumer.close()
    recreate(lab)

    successor = lab.connect()
    commit(successor, "g", "t", 2)
    committed(successor, "g", "t")
    fetch(successor, "t", 2)

    assert warned(lab) == []


def test_a_node_that_does_not_emulate_watches_nothing():
    lab, _ = reading_group(config={})

    assert SKIPS.if_loaded(lab.node.broker) is None


@pytest.mark.interpreted
def test_the_tables_forget_their_oldest_entries(monkeypatch):
    monkeypatch.setattr(service, "GROUP_TOPICS_MAX", 3)
    monkeypatch.setattr(service, "ASSIGNMENTS_MAX", 3)
    lab, consumer = reading_group()

    for number in range(10):
        consumer.send(offset_fetching(f"group-{number}", "t"), 9, client_id=f"client-{number}")

    watch = SKIPS.of(lab.node.broker)
    assert (len(watch._group_topics), len(watch._groups)) == (3, 3)


def test_the_coordinator_warns_although_another_broker_leads_the_partition():
    cluster = LabCluster(3, emulate_kafka="true")
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.request(1, creation("t"))
    coordinator = cluster.request(1, FindCoordinatorRequest(coordinator_keys=("g",))).coordinators[0].node_id
    cluster.run(2_000)
    cluster.request(coordinator, offset_fetching("g", "t"), 9)
    cluster.request(1, topic_growth("t", 4))
    cluster.run(1_000)
    partitions = cluster.labs[1].node.broker.metadata.image.topics["t"].partitions
    index = next(index for index in (1, 2, 3) if partitions[index].leader != coordinator)
    leader = partitions[index].leader

    cluster.request(leader, production("t", THREE, index), 12)
    cluster.request(coordinator, offset_fetching("g", "t", index), 9)
    cluster.request(leader, fetching("t", (index, 3)), 12)
    cluster.run(1_000)

    assert hazards(*cluster.labs.values()) == hazards(cluster.labs[coordinator]) == [("g", index, 0, 2)]
