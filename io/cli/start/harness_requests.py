"""How `odradek harness` serves the requests of a test library. `io/libraries/README.md` defines the protocol.

Each request is served in a thread of its own, so parallel tests do not wait for each other.

Invariant: each request gets exactly one response.
"""

import os
import threading
import time
import traceback
from collections.abc import Iterable
from contextlib import suppress
from itertools import count
from urllib.parse import parse_qsl, urlencode

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.processes import processes
from odradek.io.base.system_support import UNIX
from odradek.io.cli.shared.terminal import put
from odradek.io.cli.start.harness_cluster import HarnessCluster, Specification
from odradek.io.cli.start.harness_nodes import OpenNodes
from odradek.io.cli.start.local_brokers import NODES_MAX
from odradek.io.client.errors import ClientError
from odradek.io.testing import BrokerFailed

REQUESTS_MAX = 1024
"""How many requests may be in progress."""
CLUSTERS_MAX = 256
PORT_MAX = 65_535
NODE_ID_MAX = 2**31 - 1
ENDING_WAIT_S = 2.0
"""For how long the end waits for requests in progress, whose nodes it has killed."""

FIELDS = {
    "start": ("nodes", "setting", "topic", "registry", "port", "directory", "env", "harness-env"),
    "close": ("cluster",),
    "warnings": ("cluster",),
    "report": ("cluster",),
    "clean": ("cluster", "topic", "after"),
    "reset": ("cluster",),
    "stop-node": ("cluster", "node"),
    "kill-node": ("cluster", "node"),
    "restart-node": ("cluster", "node"),
    "add-fault": ("cluster", "description"),
    "count-hits": ("cluster", "fault"),
    "remove-fault": ("cluster", "fault"),
}
"""The fields that a request may have besides `id` and `verb`, by its verb."""


class Request:
    """A line from the library: fields in the encoding of an HTML form. The methods raise `Usage` for an invalid one."""

    def __init__(self, line: bytes) -> None:
        text = line.strip().decode(errors="surrogateescape")
        self._fields = parse_qsl(text, keep_blank_values=True, errors="surrogateescape")

    def check_names(self, known: Iterable[str]) -> None:
        for name in sorted({name for name, _ in self._fields}.difference(known)):
            raise Usage(f"this request has no field {ascii(name)[:80]}: use an Odradek that is as new as the library")

    def texts(self, name: str) -> list[str]:
        return [value for field, value in self._fields if field == name]

    def text(self, name: str, default: str = "") -> str:
        """The last value of a field."""
        return [default, *self.texts(name)][-1]

    def pairs(self, name: str) -> dict[str, str]:
        """The values of a field that has the form NAME=VALUE."""
        return _pairs(name, self.texts(name))

    def variables(self, name: str) -> dict[str, str]:
        """Like `pairs` for an environment, but without the hidden variables of Windows, such as `=C:=C:\\work`."""
        visible = [text for text in self.texts(name) if UNIX or not text.startswith("=")]
        return processes.variables(_pairs(name, visible))


def _pairs(name: str, texts: list[str]) -> dict[str, str]:
    parts = [text.partition("=") for text in texts]
    if not all(key and separator for key, separator, _ in parts):
        raise Usage(f"each {name} must have the form NAME=VALUE")
    return {key: value for key, _, value in parts}


def _number(name: str, text: str, minimum: int, maximum: int) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) <= 10 and minimum <= int(text) <= maximum):
        raise Usage(f"{name} is {ascii(text)[:80]}: use a number from {minimum} to {maximum}")
    return int(text)


class Harness:
    """The open clusters of the test process, and the threads that serve its requests."""

    def __init__(self) -> None:
        self._open_nodes = OpenNodes()
        self._clusters: dict[str, HarnessCluster] = {}
        """The clusters by their handles, which the library got in the response to `start`."""
        self._handles = count(1)
        self._threads: list[threading.Thread] = []
        self._responding = threading.Lock()
        self._starting = threading.Semaphore(max(2, os.cpu_count() or 1))
        """It bounds the clusters that start at once. Otherwise many parallel tests would all miss their time limit."""

    def accept(self, request: Request) -> None:
        """Begin to serve a request. Only the main thread calls this."""
        self._threads = [thread for thread in self._threads if thread.is_alive()]
        if len(self._threads) >= REQUESTS_MAX:
            self._respond(request, {"error": f"{REQUESTS_MAX} requests are in progress: run fewer tests in parallel"})
            return
        if request.text("verb") == "start":
            with suppress(Usage):  # The request's own thread reports it.
                self._open_nodes.note_first_environment(request.variables("harness-env") or request.variables("env"))
        thread = threading.Thread(target=self._serve, args=(request,), name="request", daemon=True)
        thread.start()
        self._threads.append(thread)

    def end(self) -> None:
        """Kill all nodes, and remove their files. The registries end with this process."""
        self._open_nodes.kill_all()
        deadline = time.monotonic() + ENDING_WAIT_S
        for thread in self._threads:
            thread.join(max(0.0, deadline - time.monotonic()))
        self._open_nodes.close_all()

    def _serve(self, request: Request) -> None:
        try:
            response = self._execute(request)
        except (Usage, Failed, BrokerFailed, ClientError, OSError, ValueError, AssertionError) as error:
            response = {"error": str(error)}
        except Exception:  # The test must not wait for ever because of a bug here.
            response = {"error": traceback.format_exc()}
        self._respond(request, response)

    def _respond(self, request: Request, fields: dict[str, str]) -> None:
        line = urlencode({"id": request.text("id"), **fields}, errors="backslashreplace")
        with self._responding, suppress(OSError):  # If the test process has ended, standard input ends too.
            put(f"{line}\n")

    def _execute(self, request: Request) -> dict[str, str]:
        verb = request.text("verb")
        if verb not in FIELDS:
            raise Usage(f"there is no verb {ascii(verb)[:80]}: use one of {', '.join(FIELDS)}")
        request.check_names(("id", "verb", *FIELDS[verb]))
        if verb == "start":
            return self._start(request)
        handle = request.text("cluster")
        cluster = self._clusters.pop(handle, None) if verb == "close" else self._clusters.get(handle)
        if cluster is None:
            if verb == "close":
                return {}
            raise Failed("this cluster is closed")
        with cluster.lock:
            return _act_on(cluster, verb, request)

    def _start(self, request: Request) -> dict[str, str]:
        specification = Specification(
            node_count=_number("nodes", request.text("nodes", "1"), 1, NODES_MAX),
            settings=request.pairs("setting"),
            topics=request.texts("topic"),
            registry=bool(_number("registry", request.text("registry", "0"), 0, 1)),
            ports=[_number("a port", text, 0, PORT_MAX) for text in request.texts("port")],
        )
        node_class = self._open_nodes.node_class(request.text("directory"), request.variables("env"))
        with self._starting:
            if len(self._clusters) >= CLUSTERS_MAX:
                raise Failed(f"{CLUSTERS_MAX} clusters are running: close each when its test ends")
            cluster = HarnessCluster(specification, node_class)
            handle = str(next(self._handles))
            self._clusters[handle] = cluster
        return {"cluster": handle, "bootstrap_servers": cluster.bootstrap_servers, "registry_url": cluster.registry_url}


def _act_on(cluster: HarnessCluster, verb: str, request: Request) -> dict[str, str]:
    """Carry out a request for a running cluster, and return the fields of its response."""
    if cluster.is_closed:
        raise Failed("this cluster is closed")
    match verb:
        case "close":
            cluster.close()
        case "warnings":
            return {"text": cluster.warnings()}
        case "report":
            lines = cluster.brokers.report()
            return {"text": "\n  ".join(["Kafka, since its start or reset:", *lines]) if lines else ""}
        case "clean":
            cluster.brokers.clean(request.text("topic"), request.text("after") or "0s")
        case "reset":
            cluster.reset()
        case "stop-node":
            cluster.node(_node_id(request)).stop()
        case "kill-node":
            cluster.node(_node_id(request)).kill()
        case "restart-node":
            cluster.restart_node(_node_id(request))
        case "add-fault":
            return {"fault": cluster.add_fault(request.text("description"))}
        case "count-hits":
            return {"hits": str(cluster.fault(request.text("fault")).hits)}
        case "remove-fault":
            cluster.fault(request.text("fault")).remove()
    return {}


def _node_id(request: Request) -> int:
    return _number("the node", request.text("node"), 0, NODE_ID_MAX)
