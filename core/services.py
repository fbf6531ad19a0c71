"""These protocols are the base of the interfaces through which a machine reaches the rest of its node.

A *machine* is an object that has its own state and does no I/O, such as the leader of a partition. It emits *effects*,
such as `Read`, which the *driver* (the real or simulated I/O layer) carries out. A disk effect has a *token*, which
comes back with the result and tells the node who gets it.

A machine gets the node's `Broker`, but annotates it as a protocol that lists only what its package may use.  Each
package keeps its protocols in `ports.py`.  So no machine imports `Broker`, which imports all of them, and the type
checker rejects a call into a higher layer of `core/`.  The protocols cost nothing at run time.
"""

from typing import Protocol

from odradek.core.base.machine import FileReader, FileToken, FileWriter
from odradek.core.base.timers import Timers
from odradek.core.base.work import Scheduler
from odradek.core.config.values import BrokerConfig
from odradek.core.events import SpaceMeasured
from odradek.core.limits import Limits
from odradek.core.log.store import Store


class NodeServices(Protocol):
    """This protocol lists what every state machine of a node may use: the settings, the limits, the timers, and the
    scheduler for long work."""

    config: BrokerConfig
    """The settings in force.  The object is replaced when a dynamic setting changes."""
    limits: Limits
    timers: Timers
    """Calls the method `expire` of an object at a given time."""
    scheduler: Scheduler
    """The scheduler that runs long work in portions, so that the node's single thread serves other clients in
    between."""


class DiskServices(NodeServices, Protocol):
    """This protocol lists what a state machine of the node needs in order to read and write the data directory."""

    store: Store
    disk_space: SpaceMeasured
    """The total and the usable bytes of the disk; both are -1 until the driver reports them."""

    def expect_read(self, reader: FileReader) -> FileToken:
        """Return the token for a `Read` effect whose bytes are to go to `reader`."""

    def expect_write(self, writer: FileWriter) -> FileToken:
        """Return the token for an effect that writes, syncs or removes a file, whose result is to go to `writer`."""
