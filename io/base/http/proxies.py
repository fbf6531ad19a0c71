"""This module finds the proxy that the variables `https_proxy`, `http_proxy` and `no_proxy` choose for a URL. As for Go
and Python, each may also be in upper case.

Invariant: a loopback address never has a proxy, because it would mean the proxy's own machine.
Invariant: a proxy is used only if its URL has the scheme `http`, because `exchange.py` does not speak TLS to a proxy.
"""

from contextlib import suppress
from ipaddress import ip_address, ip_network
from urllib.parse import SplitResult, urlsplit

from odradek.io.base.http.urls import address_of, is_loopback, origin_of


def proxy_for(url: SplitResult) -> SplitResult | None:
    """The URL of the proxy, or None for a direct connection. Raises ValueError if the variable for the URL's scheme
    names no proxy that can be used. The error does not repeat the variable, which may have a password."""
    if is_loopback(url):
        return None
    import urllib.request  # noqa: PLC0415 - start-up time

    variables = urllib.request.getproxies()
    proxy = variables.get(url.scheme)
    if not proxy or urllib.request.proxy_bypass(address_of(url)) or _is_exempt(url, variables.get("no", "")):
        return None
    with suppress(ValueError):
        parts = urlsplit(proxy if "://" in proxy else f"http://{proxy}")
        if parts.scheme == "http" and parts.hostname and parts.port != 0:
            return parts
    raise ValueError(
        f"{url.scheme}_proxy must be http://HOST:PORT, because Odradek speaks only plain HTTP to a proxy: to bypass "
        "it, add the host to no_proxy"
    )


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
