"""Delayed requests of version 1 (KAFKA-17754): those that are recognised, and the one that cannot be."""

from odradek.core.connections.newest import NewestConnections
from tests.support.exchanges import produced
from tests.support.transacting import visible, with_producer


def test_a_delayed_commit_does_not_end_the_next_transaction() -> None:
    lab, p = with_producer()
    p.write(b"a")
    old, p.client = p.client, lab.connect()
    p.end()
    p.write(b"half")
    old.send(*p.ending())
    assert old.is_closed
    assert (p.end(False), visible(p.client)) == (0, [b"a"])


def test_a_delayed_batch_does_not_join_the_next_transaction() -> None:
    lab, p = with_producer()
    old, p.client = p.client, lab.connect()
    p.write(b"a")
    late = p.producing(b"aborted")
    p.end(False)
    p.add(0)
    old.send(*late)
    assert (p.end(), visible(p.client)) == (0, [])


def test_a_delayed_batch_on_the_newest_connection_of_its_leader_does_join() -> None:
    lab, p = with_producer()
    p.add(0)
    late = p.producing(b"aborted")
    p.end(False)
    p.add(0)
    assert produced(lab.connect().request(*late)).error_code == 0
    assert (p.end(), visible(p.client)) == (0, [b"aborted"])


def test_a_delayed_marker_does_not_end_the_next_transaction() -> None:
    lab, p = with_producer()
    old, new = lab.connect(), lab.connect()
    new.send(p.marking(), client_id="node-2")
    p.write(b"a")
    old.send(p.marking(), client_id="node-2")
    assert (p.end(), visible(p.client)) == (0, [b"a"])


def test_the_sender_unseen_for_longest_is_forgotten() -> None:
    newest = NewestConnections(2)
    assert all(newest.record_use(sender, 5) for sender in "abac")
    assert [newest.record_use(sender, 4) for sender in "acb"] == [False, False, True]
