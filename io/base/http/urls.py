"""This module parses the URLs of HTTP servers as users write them.

Invariant: no error repeats a URL, because it may have a password.
"""

import re
from base64 import b64encode
from ipaddress import ip_address
from urllib.parse import SplitResult, unquote, urlsplit

DEFAULT_PORTS = {"http": 80, "https": 443}

_SEPARATOR = r"(?i),\s*(?=https?://|[\w.\[\]:-]+:[0-9]+\s*(?:,|/|$))"
"""A comma before another URL or before HOST:PORT. Any other comma may belong to a password."""


def split_urls(text: str, service: str) -> list[SplitResult]:
    """Parse one URL of `service`, or several with commas between them. Raises ValueError."""
    return [split_url(url.strip(), service) for url in re.split(_SEPARATOR, text.strip(", "))]


def split_url(url: str, service: str) -> SplitResult:
    """Parse one URL. HOST:PORT without a scheme means http. `service` is for the error, such as "a registry". Raises
    ValueError."""
    advice = "use http://HOST:PORT or https://HOST:PORT"
    try:
        parts = urlsplit(url if "://" in url else f"http://{url}")
        if "@" in parts.path + parts.query + parts.fragment:
            advice = "in a user name or a password, write %2F for /, %3F for ? and %23 for #"
        elif "," in (parts.hostname or ""):
            advice = "in a list, begin each URL with http:// or https://"
        elif parts.scheme in DEFAULT_PORTS and parts.hostname and parts.port != 0:
            return parts
    except ValueError:
        if re.search(r"[\[\]].*@", url):
            advice = "in a user name or a password, write %5B for [ and %5D for ]"
    raise ValueError(f"this is not the URL of {service}: {advice}")


def address_of(url: SplitResult) -> str:
    """The host and the port of a URL, as it has them."""
    return url.netloc.rpartition("@")[2]


def without_login(url: SplitResult) -> str:
    """The URL without its `user:password@`, and without a slash at its end."""
    return f"{url.scheme}://{address_of(url)}{url.path.rstrip('/')}"


def origin_of(url: SplitResult) -> tuple[str, str | None, int | None]:
    """The scheme, the host and the port (RFC 6454). Raises ValueError for a bad port."""
    return url.scheme, url.hostname, url.port or DEFAULT_PORTS.get(url.scheme)


def login_of(url: SplitResult) -> str:
    """The value of the Authorization header for the URL's `user:password@`, or "" if it has none."""
    if not url.username:
        return ""
    return basic_login(unquote(f"{url.username}:{url.password or ''}", errors="surrogateescape"))


def basic_login(user_and_password: str) -> str:
    """The value of the Authorization header for USER:PASSWORD (RFC 7617)."""
    return f"Basic {b64encode(user_and_password.encode(errors='surrogateescape')).decode()}"


def is_loopback(url: SplitResult) -> bool:
    try:
        return ip_address(url.hostname or "").is_loopback
    except ValueError:
        return url.hostname == "localhost"
