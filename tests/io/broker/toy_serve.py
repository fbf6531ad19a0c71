"""`odradek serve` with the toy node in the place of the real one: run as a script."""

import os
import signal
import sys
from types import ModuleType, SimpleNamespace

from toy_node import ToyNode

from odradek.core.connections.backlog import Backlog
from odradek.core.events import Stopping
from odradek.io.broker.serve import main


class Stubborn(ToyNode):
    """Never halts when it is asked to."""

    def step(self, event, now):
        return [] if isinstance(event, Stopping) else super().step(event, now)


def node(*given):
    early = os.environ.get("TOY_SIGNALLED")
    if early:
        signal.raise_signal(int(early))  # A signal arrives before the node has started.
    toy = Stubborn() if os.environ.get("TOY_STUBBORN") else ToyNode()
    toy.broker = SimpleNamespace(backlog=Backlog(bytes_max=1))  # No request of the toy counts, so it is never full.
    return toy


stand_in = ModuleType("odradek.core.node")
stand_in.Node = node
sys.modules["odradek.core.node"] = stand_in

os.environ.pop("NOTIFY_SOCKET", None)  # The toy has no stages to report.

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
