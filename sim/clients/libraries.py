"""The request versions and default settings of real client libraries.

Other simulated clients vary their requests, which finds more errors on the general paths of a node. A real client
repeats the same request, and so reaches the fast paths. A client with the option `LIBRARY` does that too.
"""

from typing import Final, NamedTuple

import attrs

from odradek.sim.clients.messages import BY_NAME, FetchLimits
from odradek.sim.plans.plan import ClientPlan, Options

LIBRARY: Final = "library"
"""The option that names the entry of `LIBRARIES` which a client imitates."""
PRODUCERS: Final = ("plain", "idempotent")
CONSUMERS: Final = ("consumer", "member")
"""The kinds of clients that can imitate a library."""

SNAPPY: Final = 2
READ_COMMITTED: Final = 1
USUAL_FETCH: Final = FetchLimits(max_wait_ms=500, min_bytes=1, part_bytes=1 << 20, max_bytes=50 << 20)


class Library(NamedTuple):
    """What one library sends by default. Each names the leader's epoch in a fetch, but not that of its last record."""

    produce_version: int
    fetch_version: int
    fetch_limits: FetchLimits
    has_fetch_sessions: bool = True
    codec: int = 0


LIBRARIES: Final = {
    "java": Library(13, 18, USUAL_FETCH),
    "librdkafka": Library(10, 16, USUAL_FETCH._replace(isolation_level=READ_COMMITTED), has_fetch_sessions=False),
    "franz-go": Library(13, 18, USUAL_FETCH._replace(max_wait_ms=5000), codec=SNAPPY),
}


def library_of(client: ClientPlan) -> Library | None:
    """Return the library that a client imitates, if any."""
    return LIBRARIES[client.options[LIBRARY]] if LIBRARY in client.options else None


def imitating(client: ClientPlan, name: str) -> ClientPlan:
    """Return the plan of a client that imitates this library. A client of another kind stays as it is."""
    library = LIBRARIES[name]
    options: Options
    if client.kind in PRODUCERS:
        options = {"by_id": library.produce_version > BY_NAME, "codec": library.codec, "first_sequence": 0}
    elif client.kind in CONSUMERS:
        options = {"by_id": library.fetch_version > BY_NAME, "careful": True}
    else:
        return client
    return attrs.evolve(client, options=client.options | options | {LIBRARY: name})
