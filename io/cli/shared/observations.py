"""This module prints why applications suffer, and who writes to a topic.

Invariant: the lines go to standard error, so the output that scripts read keeps its form.
"""

import sys
from collections.abc import Iterable, Sequence

from odradek.io.base.advice import escaped
from odradek.io.base.text import plural
from odradek.io.cli.shared.terminal import with_connection
from odradek.io.client.admin.notes import Writer
from odradek.io.tools.causes.wording import ago, client_named
from odradek.io.tools.lag.observation import Observation

WRITERS_MAX = 10


def show_observations(kind: str, name: str, observations: Iterable[Observation]) -> None:
    """Print a line for each observation about the group or topic `name`; `kind` says which it is."""
    sys.stdout.flush()
    subject = f"{kind} {escaped(name)}: " if name else ""
    for observation in observations:
        print(f"Observed: {subject}{with_connection(observation.text)}.", file=sys.stderr)


def observation_fields(observation: Observation) -> dict[str, object]:
    """An observation as it stands in JSON output."""
    return {
        "cause": str(observation.cause),
        "text": observation.fact,
        "advice": with_connection(observation.advice),
        "recent": observation.is_recent,
    }


def show_writers(topic: str, writers: Sequence[Writer]) -> None:
    sys.stdout.flush()
    for writer in writers[:WRITERS_MAX]:
        details = [
            client_named(writer.client_id, writer.user, writer.host),
            escaped(f"{writer.software} {writer.software_version}".strip()),
            f"transactional id {escaped(writer.transactional_id)}" if writer.transactional_id else "",
            f"last {ago(writer.age_ms)}",
        ]
        print(f"Writer: topic {escaped(topic)}: {', '.join(filter(None, details))}", file=sys.stderr)
    if more := len(writers[WRITERS_MAX:]):
        print(f"Writer: topic {escaped(topic)}: and {plural(more, 'other')}, which -o json lists", file=sys.stderr)


def writer_fields(writer: Writer) -> dict[str, object]:
    """A writer as it stands in JSON output."""
    return {
        "user": writer.user,
        "host": writer.host,
        "client_id": writer.client_id,
        "software": writer.software,
        "software_version": writer.software_version,
        "transactional_id": writer.transactional_id or None,
        "first_timestamp": writer.first_at,
        "last_timestamp": writer.last_at,
    }
