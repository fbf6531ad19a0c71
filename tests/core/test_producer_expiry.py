"""Idle producers are forgotten at the interval of their own setting."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.maintenance.retention import ProducerExpiry
from odradek.core.types import Now
from tests.support.exchanges import batch, booted, create, produce


def test_an_idle_producer_is_forgotten_long_before_the_next_check_of_retention():
    lab, client = booted(
        config={"producer.id.expiration.ms": "2000", "producer.id.expiration.check.interval.ms": "200"}
    )
    create(client, "t")
    produce(client, "t", batch(b"x", ts=lab.wall, producer_id=9, producer_epoch=0, base_sequence=0))
    producers = lab.node.broker.topics["t"].leaders[0].log.producers

    lab.sleep(1900)
    assert len(producers) == 1
    lab.sleep(400)
    assert len(producers) == 0


@pytest.mark.parametrize(
    ("may_expire", "failure", "left"), [(True, None, 0), (False, None, 1), (True, ErrorCode.KAFKA_STORAGE_ERROR, 1)]
)
def test_an_idle_producer_stays_while_the_clock_is_in_doubt_or_its_log_is_not_served(may_expire, failure, left):
    lab, client = booted()
    create(client, "t")
    produce(client, "t", batch(b"x", ts=lab.wall, producer_id=9, producer_epoch=0, base_sequence=0))
    leader = lab.node.broker.leader_of("t", 0)
    leader.failure = failure

    lab.act(lambda now, out: ProducerExpiry(lab.node.broker).expire(Now(now.mono, 2 * now.wall, may_expire), out))

    assert len(leader.log.producers) == left
