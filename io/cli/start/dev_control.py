"""Commands such as `odradek cluster dev restart 2` control the nodes of a running `cluster dev`, and
`odradek dev --reset` resets a running `dev`.

The command sends one line over a socket that only this user can reach, and whose name is the port of the first node.
The response begins with "ok" or "no".
"""

import select
import socket
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from odradek.io.base.errors import Failed
from odradek.io.base.private_sockets import PrivateListener, connect
from odradek.io.cli.shared.terminal import Parser, int_range
from odradek.io.client.errors import ClientError
from odradek.io.testing import Broker, BrokerFailed, Cluster
from odradek.io.testing.brokers import HOME_PREFIX

VERBS = {
    "restart": "restarted",
    "stop": "stopped",
    "kill": "killed",
    "start": "started",
    "pause": "paused",
    "resume": "resumed",
}
REQUEST_S_MAX = 2.0
RESPONSE_S_MAX = 300.0


def control(argv: list[str]) -> int:
    """Run `odradek cluster dev VERB NODE…`: send the command to the running cluster, and print its response."""
    parser = Parser(
        "odradek cluster dev",
        "Act on nodes of the cluster that odradek cluster dev runs.  They keep their ports and data.",
        "examples:\n  odradek cluster dev restart 2\n  odradek cluster dev kill 1 3 && odradek cluster dev start 1 3",
    )
    parser.add_argument("verb", choices=tuple(VERBS))
    parser.add_argument("nodes", nargs="+", type=int_range(1, 99), metavar="NODE")
    parser.add_argument(
        "--port", "--base-port", type=int_range(1, 65_535), default=9092, help="the port of its node 1 (9092)"
    )
    args = parser.parse_args(argv)
    sock = connect(str(args.port), RESPONSE_S_MAX)
    if sock is None:
        raise Failed(f"no odradek cluster dev runs on port {args.port}: start it, or use --port")
    return _send(sock, "odradek cluster dev", f"{args.verb} {' '.join(map(str, args.nodes))}")


def request_reset(port: int) -> int:
    """Run `odradek dev --reset` for the `odradek dev` whose first node has this port."""
    for path in Path(tempfile.gettempdir()).glob(f"{HOME_PREFIX}*/dev-{port}"):
        with suppress(PermissionError, FileNotFoundError):  # It is another user's, or has just ended.
            if sock := connect(path.name, RESPONSE_S_MAX, str(path.parent)):
                return _send(sock, "odradek dev", "reset")
    raise Failed(f"no odradek dev with temporary data runs on port {port}: use --port; kept data is never reset")


def _send(sock: socket.socket, command: str, line: str) -> int:
    with sock:
        sock.sendall(f"{line}\n".encode())
        with sock.makefile(encoding="utf-8") as response:
            word, _, text = response.read().partition(" ")
    if word != "ok":
        raise Failed(text or f"{command} has ended")
    print(text)
    return 0


class Control(ABC):
    """This is the socket on which a running command receives commands. Creating it may raise OSError."""

    def __init__(self, socket_name: str, home: str = "") -> None:
        self._listener = PrivateListener(socket_name, home)

    def close(self) -> None:
        self._listener.close()

    def serve(self, wait_s: float) -> None:
        """Carry out the next command, if one arrives within the time-out."""
        if not select.select([self._listener.socket], [], [], wait_s)[0]:
            return
        with suppress(OSError), self._listener.accept(REQUEST_S_MAX) as peer, peer.makefile("rb") as request:
            verb, _, numbers = request.readline(1000).decode("latin-1").strip().partition(" ")
            try:
                response = f"ok {self._execute(verb, list(dict.fromkeys(numbers.split())))}"
            except (BrokerFailed, Failed, ClientError, ValueError) as error:
                response = f"no {' '.join(str(error).split())}"
            peer.sendall(response.encode())

    @abstractmethod
    def _execute(self, verb: str, numbers: list[str]) -> str:
        """Carry out a command, and return the text of its response."""


class ResetControl(Control):
    """The socket of a running `dev`. It lies in the temporary directory of a node, which is removed even after a
    kill."""

    def __init__(self, node: Broker, reset: Callable[[], None]) -> None:
        super().__init__(f"dev-{node.port}", node.home)
        self._reset = reset

    def _execute(self, verb: str, numbers: list[str]) -> str:
        if verb != "reset":
            raise Failed("odradek dev can only be reset")
        self._reset()
        return "Reset the brokers and the schema registry to their state at the start."


class NodeControl(Control):
    """The socket of a running `cluster dev`."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(str(cluster.nodes[0].port))
        self._nodes = {str(number): node for number, node in enumerate(cluster.nodes, 1)}

    def _execute(self, verb: str, numbers: list[str]) -> str:
        if verb not in VERBS or not self._nodes.keys() >= set(numbers):
            raise BrokerFailed(f"this cluster has the nodes {', '.join(self._nodes)}")
        nodes = [self._nodes[number] for number in numbers]
        if verb in ("pause", "resume") and any(node.pid is None for node in nodes):
            raise BrokerFailed(f"only a node that runs can be {VERBS[verb]}: start it first")
        for node in nodes if verb != "start" else ():
            getattr(node, "stop" if verb == "restart" else verb)()
        if verb in ("start", "restart"):
            self._start([node for node in nodes if node.pid is None])
        done = f"node {', '.join(numbers)} {VERBS[verb]}"
        print(done, flush=True)
        return done

    def _start(self, nodes: list[Broker]) -> None:
        """Start the processes of these nodes. Wait until they are ready only if a majority of the cluster's nodes is
        running, because no node can become ready without a majority."""
        for node in nodes:
            node.launch()
        if 2 * sum(node.pid is not None for node in self._nodes.values()) > len(self._nodes):
            for node in nodes:
                node.wait_until_ready()
