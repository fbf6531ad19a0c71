"""Services are suspended during the wait for late effects only if they can have no copy of a missing record."""

import pytest

from odradek.sim.testing.command.trial.idle_time import may_have_copy
from odradek.sim.testing.observing.observed import DATABASE_COMMIT, DELIVERY, SEND, SERVICE_CALL, Event

KILLED = "shop-1#1"
RUNNING = "shop-1#2"


def received(life, topic, offset):
    return Event(0, life, DELIVERY, "", {(topic, 0): range(offset, offset + 1)}, "")


def sent(topic):
    return Event(0, KILLED, SEND, "", {}, "", batches={(topic, 0): b""})


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ([sent("invoices"), received(RUNNING, "orders", 8)], False),
        ([received(RUNNING, "orders", 7)], True),
        ([sent("retries"), received(RUNNING, "retries", 0)], True),
        ([Event(0, KILLED, DATABASE_COMMIT, "", {}, "")], True),
        ([Event(0, KILLED, SERVICE_CALL, "", {}, "")], True),
    ],
)
def test_a_record_may_survive_a_kill_in_another_process_a_topic_or_a_store(events, expected):
    assert may_have_copy([received(KILLED, "orders", 7), *events], [RUNNING], [(("orders", 0), 7)]) == expected
