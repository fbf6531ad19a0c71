"""Idle producers are forgotten at the interval of their own setting."""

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
