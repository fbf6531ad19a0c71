"""This module turns the traffic between two services of a system into events.

Only the first line of an HTTP/1 message is decoded. In any other protocol, such as gRPC or TLS, a call is what the
client sends after a reply, and all calls to one port have the same name.
"""

import re
from typing import Final

from odradek.sim.testing.observing.observed import FAILED, SERVICE_CALL, SERVICE_REPLY, Observed, is_route

REQUEST_LINE: Final = re.compile(rb"([A-Z]{3,10}) (/[^\s?]*)\S* HTTP/1\.[01]\r\n")
STATUS_LINE: Final = re.compile(rb"HTTP/1\.[01] ([2-5]\d\d)")
PATH_CHARS_SHOWN: Final = 200


def route_name(method: str, address: str, path: str) -> str:
    """Return the method and the URL of a request, without the segments that have a digit and so are most likely ids."""
    return f"{method} {address}" + re.sub(r"/[^/]*\d[^/]*(?<!/v\d)", "/…", path)


class ServiceCallTap:
    """This tap observes one connection from the process `caller` to the process `callee`, which serves `address`."""

    def __init__(self, observed: Observed, caller: str, callee: str, address: str) -> None:
        self.address = address
        self._observed = observed
        self._caller = caller
        self._callee = callee
        self._name = address
        """The route of the latest HTTP request; the address if there was none."""
        self._awaits_reply = False

    def from_caller(self, data: bytes) -> str:
        """Note bytes of the caller. Returns the name of their call; empty if they continue an HTTP request."""
        if line := REQUEST_LINE.match(data):
            method = line[1].decode()
            path = line[2][:PATH_CHARS_SHOWN].decode(errors="replace")
            self._name = route_name(method, self.address, path)
            self._observed.add(self._caller, SERVICE_CALL, f"called {method} {self.address}{path}", detail=self._name)
        elif is_route(self._name):
            return ""
        elif not self._awaits_reply:
            self._observed.add(self._caller, SERVICE_CALL, f"called {self.address}", detail=self._name)
        self._awaits_reply = True
        return self._name

    def from_callee(self, data: bytes) -> None:
        """Note bytes of the service that was called."""
        status = STATUS_LINE.match(data)
        if self._awaits_reply and (status or not is_route(self._name)):
            self._awaits_reply = False
            text = f"replied to {self._caller}" + (f" with the status {int(status[1])}" if status else "")
            tag = FAILED if status and int(status[1]) >= 400 else ""
            self._observed.add(self._callee, SERVICE_REPLY, text, detail=self._name, tag=tag)
