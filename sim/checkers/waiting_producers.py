"""This checker fails the step in which a node closes the connection of a Produce that waits for its outcome.

The simulated producers would send the batch again with the same sequence, and the run would pass. But a producer that
is not idempotent stores it twice, and so does librdkafka if it raises its epoch meanwhile.

Invariant (ProduceAnswered): a running node closes a connection with a parked Produce only if the client has ended its
input, or has moved on to a newer connection.
"""

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.connections.newest import DELAYED_REQUEST_DROPPED
from odradek.core.wire.keys import ApiKey
from odradek.sim.world import Violation
from odradek.sim.world.host import Host


class WaitingProducers:
    """This `Watcher` looks at the calls of each connection that a node closes."""

    def began(self, host: Host) -> None: ...

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        for effect in effects:
            if type(effect) is ef.Close and _has_waiting_produce(host, effect) and not _is_abandoned(effect, effects):
                raise Violation("ProduceAnswered", f"{host.name} closes connection {effect.conn} while a Produce waits")


def _has_waiting_produce(host: Host, close: ef.Close) -> bool:
    if host.node is None or host.node.life.halted:
        return False
    broker = host.node.broker
    session = broker.sessions.get(close.conn)
    if session is None or session.has_input_ended:
        return False
    return any(call.api_key == ApiKey.PRODUCE and call in broker.parked for call in session.calls)


def _is_abandoned(close: ef.Close, effects: list[ef.Effect]) -> bool:
    """Return whether the node has seen in this step that the client uses a newer connection."""
    notes = (effect for effect in effects if type(effect) is ef.Note)
    return any(note.text == DELAYED_REQUEST_DROPPED and note.fields["conn"] == close.conn for note in notes)
