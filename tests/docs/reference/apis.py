"""The APIs that a broker advertises, from its table of handlers, followed by their permissions."""

from collections.abc import Iterator

from odradek.core.features.installed import CLIENT_APIS
from odradek.core.requests.declaration import Audited
from odradek.core.requests.versions import advertised, served_range
from odradek.core.wire.registry import APIS
from tests.docs.markdown import table
from tests.docs.reference import permissions


def parts() -> Iterator[str]:
    yield "# APIs and permissions"
    yield (
        "A broker serves these APIs of Kafka's protocol, and closes the connection on a request for any other. "
        "The keys from 20000 on are Odradek's own."
    )
    yield table(("key", "API", "versions", "in the audit log"), _rows())
    yield from permissions.parts()


def _rows() -> Iterator[tuple[int, str, str, str]]:
    for told in advertised(tuple(CLIENT_APIS)):
        low, high = served_range(told.api_key)
        note = "" if told.min_version == low else f" (advertised from {told.min_version}, for old librdkafka)"
        audit = CLIENT_APIS[told.api_key].audit
        audited = ", ".join(filter(None, ("yes", audit.condition))) if isinstance(audit, Audited) else ""
        yield told.api_key, APIS[told.api_key].name, (f"{low}–{high}" if high > low else f"{low}") + note, audited
