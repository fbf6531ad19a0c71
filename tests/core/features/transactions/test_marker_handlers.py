"""WriteTxnMarkers."""

from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.sim.clients.scripted.requests import marker_request
from odradek.sim.clients.txn_messages import ProducerIdentity
from tests.support.mirrored import TOPIC, ScriptedMirror, in_transaction
from tests.support.transacting import hold_appends, release_appends, visible, with_producer


def code(response: Any) -> int:
    return response.markers[0].topics[0].partitions[0].error_code


@pytest.mark.parametrize("durability", ["sync", "replicated", "interval"])
def test_the_only_replica_syncs_a_marker_before_it_acknowledges_it(durability: str) -> None:
    lab, p = with_producer(config={"durability": durability})
    p.write(b"a")
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    p.client.send(p.marking())
    assert p.client.responses_waiting() == 0
    release_appends(lab)
    assert code(p.client.take()) == 0


def test_a_marker_is_appended_only_when_enough_replicas_are_in_sync() -> None:
    lab, p = with_producer()
    p.write(b"a")
    leader = lab.node.broker.leader_of("t", 0)
    leader.under_min_isr = True
    assert p.end() == 0
    lab.sleep(1_000)
    assert leader.log.end == 1
    leader.under_min_isr = False
    lab.sleep(5_000)
    assert (leader.log.end, visible(p.client)) == (2, [b"a"])


def test_a_marker_counts_although_its_connection_has_closed() -> None:
    lab, p = with_producer()
    p.write(b"a")
    hold_appends(lab, "t")
    p.client.send(p.marking(transaction_result=True))
    p.client.close()
    release_appends(lab)
    assert (visible(lab.connect()), lab.node.broker.parked) == ([b"a"], {})


def test_the_marker_of_a_coordinator_succeeds_in_a_mirrored_topic_and_ends_no_copied_transaction() -> None:
    mirror = ScriptedMirror()
    mirror.append(0, in_transaction(0, producer=7))
    client = mirror.cluster.client(1)
    client.send(marker_request(ProducerIdentity("x", 7, 3), (TOPIC, 0)), client_id="node-2")
    assert (code(client.take()), mirror.log().end, mirror.log().last_stable_offset(1)) == (0, 1, 0)
