"""This module keeps the cookies of one HTTP client, each under its name, its host and its path (RFC 6265).

It departs from a browser in one point. A journey calls the services directly, where production has a gateway that gives
them one host and other paths. So if no cookie of some name matches a request, the nearest one of that name is sent.
"""

import re
from typing import Final, NamedTuple
from urllib.parse import urlsplit

DELETION: Final = re.compile(rb";\s*(max-age=(0|-\d+)\s*(;|$)|expires=[^;]*19\d\d)", re.IGNORECASE)


class _Key(NamedTuple):
    name: bytes
    host: str
    """The `host:port` that has set the cookie; empty if its attribute Domain shares it among the services."""
    path: str


class Cookies:
    """This is a cookie jar. It begins with the cookies of `parent`."""

    def __init__(self, parent: Cookies | None = None) -> None:
        self._values: dict[_Key, bytes] = dict(parent._values) if parent else {}
        """The cookies in the order in which they were last set."""

    def accept(self, url: str, set_cookie: bytes) -> None:
        """Apply a header Set-Cookie from the response to a request for this URL."""
        pair, *attributes = (part.partition(b"=") for part in set_cookie.split(b";"))
        settings = {name.strip().lower(): value.strip().decode("latin-1") for name, _, value in attributes}
        request = urlsplit(url)
        path = settings.get(b"path", "")
        if not path.startswith("/"):
            path = request.path.rpartition("/")[0] or "/"
        key = _Key(pair[0].strip(), "" if settings.get(b"domain") else request.netloc, path)
        if not DELETION.search(set_cookie):
            self._values.pop(key, None)
            self._values[key] = pair[2].strip()
        else:
            for deleted in [key] if key in self._values else self._sent_to(url, key.name):
                del self._values[deleted]

    def update(self, other: Cookies) -> None:
        """Take over the cookies of another jar."""
        self._values |= other._values

    def pairs(self, url: str) -> list[bytes]:
        """Return each `name=value` for the header Cookie of a request."""
        names = dict.fromkeys(key.name for key in self._values)
        return [name + b"=" + self._values[key] for name in names for key in self._sent_to(url, name)]

    def _sent_to(self, url: str, name: bytes) -> list[_Key]:
        """Return the cookies with this name that a request gets, the one with the longest path first."""
        request = urlsplit(url)

        def matches(key: _Key) -> tuple[bool, bool]:
            return f"{request.path}/".startswith(f"{key.path.rstrip('/')}/"), key.host in ("", request.netloc)

        newest_first = [key for key in reversed(self._values) if key.name == name]
        matching = sorted((key for key in newest_first if all(matches(key))), key=lambda key: -len(key.path))
        return matching or sorted(newest_first, key=matches, reverse=True)[:1]
