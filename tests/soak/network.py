"""This module runs a cluster whose nodes reach one another through proxies that can inject faults (`wires.py`).

Clients connect to the nodes directly.
Invariant: the proxy process ends with its parent.
"""

import subprocess
import sys
from collections.abc import Iterator
from itertools import permutations
from pathlib import Path
from typing import Any

from odradek.io.testing import Cluster, held_port

WIRES = Path(__file__).with_name("wires.py")


class Network:
    """Nodes by their ids, 1 and up.  `ports` are of those that each listens on, for the others."""

    def __init__(self, ports: dict[int, tuple[int, ...]]) -> None:
        self.nodes = tuple(ports)
        pipe = subprocess.PIPE
        doors = [f"{node}:{port}" for node, some in ports.items() for port in some]
        self.process = subprocess.Popen(
            [sys.executable, str(WIRES), *doors], stdin=pipe, stdout=pipe, text=True, start_new_session=True
        )
        told = iter(int(port) for port in self._answer().split())
        self.doors = {node: tuple(next(told) for _ in some) for node, some in ports.items()}
        """What the others must be told in place of each port."""

    def order(self, here: int, there: int, word: str) -> None:
        """Disturb what one node tells another: milliseconds, `hold`, `cut` or `free` (see wires.py)."""
        assert self.process.stdin is not None
        self.process.stdin.write(f"{here} {there} {word}\n")
        self.process.stdin.flush()
        assert self._answer() == "done"

    def pairs(self) -> Iterator[tuple[int, int]]:
        """Every node and every other."""
        return permutations(self.nodes, 2)

    def heal(self) -> None:
        """All is well again."""
        for here, there in self.pairs():
            self.order(here, there, "free")

    def close(self) -> None:
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        self.process.stdin.close()
        self.process.wait()
        self.process.stdout.close()

    def _answer(self) -> str:
        assert self.process.stdout is not None
        return self.process.stdout.readline().strip()


class WiredCluster(Cluster):
    """Brokers have a listener of their own for one another; that and the quorum's are told as doors of `network`."""

    def __init__(self, nodes: int = 3, **more: Any) -> None:
        super().__init__(nodes, **more)
        self._between = [held_port() for _ in self.nodes]
        quorum = [int(node.config["listeners"].rpartition(":")[2]) for node in self.nodes]
        ports = {n: (quorum[n - 1], self._between[n - 1].getsockname()[1]) for n in range(1, nodes + 1)}
        self.network = Network(ports)
        voters = [f"{n}@127.0.0.1:{door}" for n, (door, _) in self.network.doors.items()]
        for n, node in enumerate(self.nodes, 1):
            to_quorum, to_broker = self.network.doors[n]
            node.config |= {
                "listeners": f"{node.config['listeners']},BROKERS://127.0.0.1:{ports[n][1]}",
                "advertised.listeners": f"CONTROLLER://127.0.0.1:{to_quorum},BROKERS://127.0.0.1:{to_broker}",
                "inter.broker.listener.name": "BROKERS",
                "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,BROKERS:PLAINTEXT,PLAINTEXT:PLAINTEXT",
                "controller.quorum.voters": ",".join(voters),
            }

    def close(self) -> None:
        super().close()
        self.network.close()
        for sock in self._between:
            sock.close()
