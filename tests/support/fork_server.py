"""This program imports the code of a node once, and then forks a node for each request of `forked_nodes.py`.

Its standard input is a socket.  A request has the working directory and the arguments of `odradek` as JSON, and the
node's three standard streams.  The response is the node's process id.  The program ends when the socket is closed.
"""

import gc
import json
import os
import socket
import sys
import time
from importlib import import_module

from odradek.io.broker.compiled import chosen_build

PRELOADED = ("odradek.io.main", "odradek.io.cli.start.serve", "odradek.core.node", "odradek.core.features.groups.shard")
"""Most nodes import these modules.  A forked node still imports the others when it needs them."""
USUAL_APIS = (
    *("ApiVersions", "Metadata", "CreateTopics", "Produce", "Fetch", "ListOffsets", "InitProducerId"),
    *("Vote", "BeginQuorumEpoch", "BrokerRegistration", "BrokerHeartbeat", "ControllerRegistration", "Envelope"),
)
"""Most nodes need the codecs of these APIs."""
REQUEST_BYTES_MAX = 1 << 16


def compile_usual_codecs() -> None:
    """Compile the codecs of the newest versions, which the nodes use among themselves."""
    from odradek.core.wire.compile import decoder, encoder  # noqa: PLC0415 - after `gc.disable`
    from odradek.core.wire.registry import APIS  # noqa: PLC0415

    for api in APIS.values():
        if api.name in USUAL_APIS:
            for message in (api.request, api.response):
                decoder(message, api.settled)
                encoder(message, api.settled)


def fork_orphan() -> int:
    """Like `os.fork`, but the new process is a grandchild, and its parent has ended when the call returns. So
    the process of the tests can adopt it, and wait for it."""
    reading, writing = os.pipe()
    if parent := os.fork():
        os.close(writing)
        os.waitpid(parent, 0)
        with open(reading) as pipe:
            return int(pipe.read())
    parent = os.getpid()
    if orphan := os.fork():
        os.write(writing, b"%d" % orphan)
        os._exit(0)
    os.setsid()
    os.close(reading)
    os.close(writing)
    while os.getppid() == parent:
        time.sleep(0.001)
    return 0


def serve_requests() -> list[str]:
    """Fork nodes.  This returns only in a new node, with its arguments."""
    with socket.socket(fileno=os.dup(0)) as connection:
        connection.send(b"ready")
        while True:
            request, streams, _, _ = socket.recv_fds(connection, REQUEST_BYTES_MAX, 3)
            if not request:
                sys.exit()
            pid = fork_orphan()
            for number, stream in enumerate(streams):
                if not pid:
                    os.dup2(stream, number)
                os.close(stream)
            if not pid:
                directory, *arguments = json.loads(request)
                os.chdir(directory)
                return arguments
            connection.send(b"%d" % pid)


if __name__ == "__main__":
    gc.disable()  # The objects of an import stay.
    if build := chosen_build():
        build.install()
    for name in PRELOADED:
        import_module(name)
    compile_usual_codecs()
    gc.freeze()  # A collection in a node would copy the pages of these objects.
    gc.enable()
    sys.argv[1:] = serve_requests()
    sys.exit(import_module("odradek.io.main").main())
