"""This module finds the proxy that the variables `https_proxy`, `http_proxy`, `all_proxy` and `no_proxy` choose for a
URL. As for curl and Python, each may also be in upper case.

Invariant: localhost, 127.0.0.1 and ::1 never have a proxy, because they would mean the proxy's own machine.
Invariant: a proxy is used only if its URL has the scheme `http`, because `exchange.py` does not speak TLS to a proxy.
"""

from contextlib import suppress
from enum import Enum
from ipaddress import ip_address, ip_network
from urllib.parse import SplitResult, urlsplit

from odradek.io.base.http.urls import address_of, origin_of

THIS_MACHINE = ("localhost", "127.0.0.1", "::1")


class ProxyUse(Enum):
    """How an endpoint treats the proxy variables."""

    NEVER = "it ignores them"
    ALWAYS = "it uses only the proxy that they choose"
    FIRST = "it connects directly if their proxy does not reach the server"


def proxy_for(url: SplitResult, use: ProxyUse) -> SplitResult | None:
    """The URL of the proxy, or None for a direct connection. Raises ValueError if the variable for the URL's scheme
    names no proxy that can be used. The error does not repeat the variable, which may have a password."""
    if use is ProxyUse.NEVER or url.hostname in THIS_MACHINE:
        return None
    import urllib.request  # noqa: PLC0415 - start-up time

    variables = urllib.request.getproxies()
    # `all_proxy` often names a SOCKS proxy for other programs, so it counts only where a direct connection may follow.
    proxy = variables.get(url.scheme) or (variables.get("all") if use is ProxyUse.FIRST else None)
    if not proxy or urllib.request.proxy_bypass(address_of(url)) or _is_exempt(url, variables.get("no", "")):
        return None
    with suppress(ValueError):
        parts = urlsplit(proxy if "://" in proxy else f"http://{proxy}")
        if parts.scheme == "http" and parts.hostname and parts.port != 0:
            return parts
    if not variables.get(url.scheme):
        return None
    raise ValueError(f"{url.scheme}_proxy must be http://HOST:PORT, because Odradek speaks only plain HTTP to a proxy")


def _is_exempt(url: SplitResult, no_proxy: str) -> bool:
    """Whether `no_proxy` matches the URL in a way that Go knows and Python does not: by a network such as 10.0.0.0/8,
    by a domain such as `*.example.com`, with or without a port, or by a `*` among other entries."""
    host = url.hostname or ""
    spellings = (host, f"{host}:{origin_of(url)[2]}")
    for entry in map(str.strip, no_proxy.lower().split(",")):
        if entry == "*" or (entry.startswith("*.") and any(name.endswith(entry[1:]) for name in spellings)):
            return True
        with suppress(ValueError):
            if ip_address(host) in ip_network(entry, strict=False):
                return True
    return False
