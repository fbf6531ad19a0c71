"""Whether the process of a broker still runs."""

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.metadata.process_probe import PAUSE_MS, ProcessProbe
from odradek.core.quorum.image import ListenerAddress, RegisteredBroker
from odradek.core.types import NodeId
from tests.support.exchanges import booted
from tests.support.lab import Lab

OTHER = NodeId(1)


def probing(listener: str = "PLAINTEXT") -> tuple[Lab, list[NodeId]]:
    """A node that tries to connect to another broker, and the list of brokers that have ended."""
    lab, _ = booted()
    ends = (ListenerAddress("CONTROLLER", "there", 1), ListenerAddress(listener, "there", 2))
    lab.node.broker.metadata.image.brokers[OTHER] = RegisteredBroker(OTHER, 0, b"", ends, (), None, False, False, ())
    gone: list[NodeId] = []
    lab.node.broker.timers.set(ProcessProbe(lab.node.broker, OTHER, lambda node, now, out: gone.append(node)), lab.mono)
    lab.sleep(0)
    return lab, gone


def refuse(lab: Lab) -> None:
    lab.feed(ev.Closed(lab.dials.popleft().conn))


def test_a_broker_has_ended_when_two_connections_to_it_were_refused() -> None:
    lab, gone = probing()
    assert lab.dials[0] == ef.Dial(lab.dials[0].conn, "there", 2)
    refuse(lab)
    assert gone == []
    lab.sleep(PAUSE_MS)
    refuse(lab)
    assert gone == [OTHER]
    lab.sleep(10 * PAUSE_MS)
    assert not lab.dials


def test_a_broker_that_accepts_a_connection_may_still_run() -> None:
    lab, gone = probing()
    lab.feed(ev.Opened(lab.dials.popleft().conn, ("there", 2), ("127.0.0.1", 0)))
    lab.sleep(PAUSE_MS)
    assert gone == []


def test_a_broker_without_the_inter_broker_listener_is_not_tried() -> None:
    lab, gone = probing("ELSEWHERE")
    lab.sleep(PAUSE_MS)
    assert (gone, len(lab.dials)) == ([], 0)
