"""This module decides under which names an HTTP server answers. All HTTP servers of Odradek use it.

A web page can point a name of its own at the machine of its visitor, and then read from a server that listens only on
loopback (DNS rebinding). Such a request has the page's name in its Host header. An IP address cannot be rebound, so
every address is accepted.
"""

import socket
from collections.abc import Iterable
from ipaddress import ip_address
from urllib.parse import urlsplit


class HostCheck:
    """The check of the Host header for the server on `sock`. `option` is the way in which its operator adds a name to
    `allowed`.

    A server that other machines can reach has names that it cannot know. It accepts all, unless some are `allowed`.
    """

    def __init__(self, sock: socket.socket, allowed: Iterable[str], option: str = "--allow-host") -> None:
        self._allowed = {name.lower() for name in allowed}
        self._is_enforced = bool(self._allowed) or ip_address(sock.getsockname()[0]).is_loopback
        self._option = option

    def why_refused(self, header: str | None) -> str | None:
        """Return the text of the refusal, or None if the request may pass. A request without the header passes, because
        browsers always send it."""
        if header is None or not self._is_enforced:
            return None
        name = host_name(f"//{header}")
        if name == "localhost" or name.endswith(".localhost") or name in self._allowed:
            return None
        try:
            ip_address(name)
        except ValueError:
            return f"this server is not known as {name[:100]!r}: add that with {self._option}"
        return None


def host_name(url: str) -> str:
    """The host of a URL in lower case; empty if the URL is invalid."""
    try:
        return urlsplit(url).hostname or ""
    except ValueError:
        return ""
