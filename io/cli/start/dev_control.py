"""Commands such as `odradek cluster dev restart 2` control the nodes of a running `cluster dev`.

The command sends one line over a socket that only this user can reach, and whose name is the port of the first node.
The response begins with "ok" or "no".
"""

import select
from contextlib import suppress

from odradek.io.base.errors import Failed
from odradek.io.base.private_sockets import PrivateListener, connect
from odradek.io.cli.shared.terminal import Parser, int_range
from odradek.io.testing import Broker, BrokerFailed, Cluster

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
    with sock:
        sock.sendall(f"{args.verb} {' '.join(map(str, args.nodes))}\n".encode())
        with sock.makefile(encoding="utf-8") as response:
            word, _, text = response.read().partition(" ")
    if word != "ok":
        raise Failed(text or "odradek cluster dev has ended")
    print(text)
    return 0


class NodeControl:
    """This is the socket on which a running `cluster dev` receives commands. Creating it may raise OSError."""

    def __init__(self, cluster: Cluster) -> None:
        self._nodes = {str(number): node for number, node in enumerate(cluster.nodes, 1)}
        self._listener = PrivateListener(str(cluster.nodes[0].port))

    def close(self) -> None:
        self._listener.close()

    def serve(self, wait_s: float) -> None:
        """Carry out the next command, if one arrives within the time-out."""
        if not select.select([self._listener.socket], [], [], wait_s)[0]:
            return
        with suppress(OSError), self._listener.accept(REQUEST_S_MAX) as peer, peer.makefile("rb") as request:
            verb, _, numbers = request.readline(1000).decode("latin-1").partition(" ")
            try:
                response = f"ok {self._execute(verb, list(dict.fromkeys(numbers.split())))}"
            except BrokerFailed as error:
                response = f"no {' '.join(str(error).split())}"
            peer.sendall(response.encode())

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
