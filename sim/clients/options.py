"""The options of the simulated producer and consumer, and the presets that imitate real client libraries.

Each program starts from a *preset*, and the options in its client's plan replace the values of that preset. A stored
plan has no option that was added later, so it keeps its steps. The workload `options` draws each option by itself.

Most simulated clients vary their requests, which finds more errors on the general paths of a node. A real client
repeats the same request, and so reaches the fast paths. A client with the option `LIBRARY` does that too.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs

from odradek.core.records.batch import NONE, SNAPPY
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.messages import FetchLimits
from odradek.sim.plans.plan import ClientPlan, Options


@attrs.frozen(kw_only=True)
class ClientOptions:
    """The options of one client. Those of transactions and of groups are described where they are used."""

    topics: Sequence[Sequence[Any]] = ()
    """The name and the number of partitions of each topic that the client uses."""
    versions: Mapping[str, int] = attrs.field(factory=dict)
    """The request versions by the name of the API. For other APIs, the program chooses the version."""
    request_timeout_ms: int = 10_000
    """The timeout of Produce, and of Fetch beyond its `max_wait_ms`."""
    refreshes_eagerly: bool = True
    """Whether the client looks up the leader again after any failure, also after a request without a response."""

    acks: int = -1
    idempotent: bool = False
    transactional_id: str = ""
    codec: int = NONE
    first_sequence: int = 0
    """The first sequence number of a new producer id. One near 2**31 soon wraps around."""

    read_committed: bool = False
    fetch_sessions: bool = False
    sends_leader_epoch: bool = False
    """Whether fetches name leader epochs, as those of consumers that detect truncation do (KIP-320)."""
    rack: str = ""
    """`client.rack`, with which the consumer fetches from the follower that a leader names (KIP-392)."""
    fetch_limits: FetchLimits | None = None
    """The limits of every fetch of a standard consumer, if it imitates a library."""

    @property
    def partitions(self) -> list[NamedPartition]:
        """All partitions of `topics`."""
        return [(topic, index) for topic, count in self.topics for index in range(count)]


DEFAULTS: Final = ClientOptions()
NAMES_IN_PLANS: Final = {"patience_ms": "request_timeout_ms", "careful": "sends_leader_epoch", "id": "transactional_id"}
"""The fields of `ClientOptions` that have another name in plans."""
BY_ID: Final = {"Produce": 13, "Fetch": 18}
"""The versions of a client with the option `by_id`. They name topics by their ids (KIP-516)."""

COMBINES: Final = "combines"
"""The option with the share of a client's operations that name several partitions in one request, or have several
requests in flight, as those of real clients do. The workload `request-shapes` draws it."""

LIBRARY: Final = "library"
"""The option that names the entry of `LIBRARIES` which a client imitates."""
USUAL_FETCH: Final = FetchLimits(max_wait_ms=500, min_bytes=1, part_bytes=1 << 20, max_bytes=50 << 20)
LIBRARIES: Final[dict[str, Options]] = {
    "java": {"versions": BY_ID, "fetch_limits": USUAL_FETCH},
    "librdkafka": {
        "versions": {"Produce": 10, "Fetch": 16},
        "fetch_limits": USUAL_FETCH,
        "read_committed": True,
        "fetch_sessions": False,
    },
    "franz-go": {"versions": BY_ID, "fetch_limits": USUAL_FETCH._replace(max_wait_ms=5000), "codec": SNAPPY},
}
"""What each library sends by default. Each names the leader's epoch in a fetch, but not that of its last record."""

PRODUCERS: Final = ("plain", "idempotent", "producer")
CONSUMERS: Final = ("consumer", "member")
"""The kinds of the standard producers and consumers."""


def options_of(plan: ClientPlan, preset: ClientOptions = DEFAULTS) -> ClientOptions:
    """Return a preset with the options of the client's library, and then with those of its plan."""
    implied: Options = {"versions": BY_ID} if plan.options.get("by_id") else {}
    given = implied | LIBRARIES.get(plan.options.get(LIBRARY, ""), {}) | plan.options
    renamed = {NAMES_IN_PLANS.get(name, name): value for name, value in given.items()}
    fields = attrs.fields_dict(ClientOptions)
    return attrs.evolve(preset, **{name: value for name, value in renamed.items() if name in fields})


def imitating(client: ClientPlan, library: str) -> ClientPlan:
    """Return the plan of a standard producer or consumer that imitates a library. Another client stays as it is."""
    options: Options
    if client.kind in PRODUCERS:
        options = {"codec": LIBRARIES[library].get("codec", NONE), "first_sequence": 0}
    elif client.kind in CONSUMERS:
        options = {"careful": True}
    else:
        return client
    return attrs.evolve(client, options=client.options | options | {LIBRARY: library})
