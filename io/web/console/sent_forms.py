"""This module makes a form act once, however often a browser sends it.

A double click sends a form twice, and the browser shows the second response. So the second request must wait for the
first, and get its response. Each rendering of a form has a random field, so equal requests come from one rendering; a
form that is loaded again or edited acts anew.

Invariant: at most `FORMS_MAX` responses of together `BYTES_MAX` are kept, apart from the latest.
"""

import threading
from collections.abc import Callable
from hashlib import sha256

from starlette.responses import Response

FORMS_MAX = 1000
BYTES_MAX = 32 * 1024 * 1024


class _SentForm:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        """Held while the form acts."""
        self.response: Response | None = None

    @property
    def size(self) -> int:
        return 0 if self.response is None else len(self.response.body)


class SentForms:
    """The responses to the latest forms that have changed the cluster, or may have."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._forms: dict[bytes, _SentForm] = {}

    def once(self, user: str | None, address: str, body: bytes, act: Callable[[], Response]) -> Response:
        """Return the response of `act`, or the one that an equal request has got or is about to get."""
        key = sha256(ascii((user, address)).encode() + body).digest()
        with self._lock:
            form = self._forms.setdefault(key, _SentForm())
        with form.lock:
            response = form.response or act()
            # A change ends in a redirect. After a server error, such as a timeout, it may have been made too.
            if response.status_code == 303 or response.status_code >= 500:
                form.response = response
        with self._lock:
            self._drop_oldest()
        return response

    def _drop_oldest(self) -> None:
        size = sum(form.size for form in self._forms.values())
        while len(self._forms) > FORMS_MAX or (size > BYTES_MAX and len(self._forms) > 1):
            size -= self._forms.pop(next(iter(self._forms))).size
