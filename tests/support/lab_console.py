"""The console's pages, made in the calling thread without a server, so that they also work in a `ToolLab`."""

import html
import re
from collections.abc import Callable
from typing import NamedTuple
from urllib.parse import urlencode

from starlette.requests import Request

from odradek.io.base.runtime import monotonic
from odradek.io.client import Client
from odradek.io.client.known_brokers import sharing_known_brokers
from odradek.io.tools.health.watch import HealthWatch
from odradek.io.web.console import app
from odradek.io.web.console.options import Options
from odradek.io.web.console.pool import Pool
from odradek.io.web.console.replayed import Replayed
from odradek.io.web.console.sent_forms import SentForms
from odradek.io.web.console.snapshot import Snapshot
from odradek.io.web.console.visit import Backend
from odradek.io.web.console.watch import Watch

BURROW = "v3/kafka"
NOTICE = re.compile(r'<div class="notice [a-z]+" id="(?:problems|missing|error|leaderless)".*?</div>', re.DOTALL)


class Page(NamedTuple):
    status: int
    text: str
    """A line for each row or paragraph of the page's content."""
    notices: str
    """The warnings and errors of its frame."""


class _WatchOnDemand(Watch):
    """A watch without a thread. It reads the cluster only when `read` is called, or a form waits for its change."""

    def read(self) -> None:
        self._begun = monotonic()
        self._latest = self._taken(regular=True)

    def recent(self) -> Snapshot:
        return self.latest

    def _await(self, seconds: float) -> None:
        self.read()


class LabConsole:
    """A writable console. Most pages show the cluster as it was at the last `refresh`."""

    def __init__(self, connect: Callable[[], Client]) -> None:
        connect = sharing_known_brokers(connect)
        self._client, self._pool = connect(), Pool(connect)
        self._watch = _WatchOnDemand(self._client, interval_s=3600)
        self._backend = Backend(
            options=Options(writable=True),
            address=self._client.cluster_name,
            watch=self._watch,
            health=HealthWatch(self._client),
            borrow=self._pool.borrowed,
            registry=None,
            decoder=None,
            replayed=Replayed(),
            sent_forms=SentForms(),
            others={},
        )

    def close(self) -> None:
        self._pool.close()
        self._client.close()

    def refresh(self) -> Snapshot:
        """Take the reading that the console's thread takes at its interval."""
        self._watch.read()
        return self._watch.latest

    def open(self, url: str, form: dict[str, str] | None = None) -> Page:
        """GET a page such as "/group?group=billing", or POST a form to it."""
        path, _, query = url.partition("?")
        page = BURROW + "{rest:path}" if path.startswith(f"/{BURROW}") else path[1:]
        scope = {
            "type": "http",
            "method": "GET" if form is None else "POST",
            "scheme": "http",
            "path": path,
            "raw_path": path.encode(),
            "root_path": "",
            "query_string": query.encode(),
            "headers": [(b"host", b"console"), (b"cookie", b"odradek_token=t")],
        }
        body = urlencode({"token": "t", **(form or {})}).encode()
        response = app._answer(self._backend, Request(scope), page, None, body)
        markup = bytes(response.body).decode()
        if response.media_type != "text/html":
            return Page(response.status_code, markup, "")
        content = markup.partition('tabindex="-1">')[2].partition('<footer id="age"')[0]
        blocks = re.split(r"(?=<(?:tr|p|dt|h2)\b)", NOTICE.sub("", content))
        notices = NOTICE.findall(content)
        return Page(response.status_code, "\n".join(map(_text, blocks)), "\n".join(map(_text, notices)))


def _text(markup: str) -> str:
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", markup)).split())
