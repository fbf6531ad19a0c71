"""This module defines the data of `sim service`: the test that the command line describes, and what its runs show."""

from collections.abc import Callable, Iterable, Sequence, Set
from enum import Enum, StrEnum
from typing import Any, Final, NamedTuple

from odradek.sim.testing.judging.fields import Fields, name_of
from odradek.sim.testing.observing.following import Location
from odradek.sim.testing.observing.observed import Clients, Event
from odradek.sim.testing.stores.description import StoreDescription, StoreUrl

SETUP: Final = "set-up"
"""The rule of a run that failed because the service cannot work as it was set up."""
HOUR_S: Final = 3600
NOTHING: Final = "nothing"
"""What an outcome without effects shows."""
ALL_INPUTS: Final = "all inputs together"
"""The `Outcome.source` of effects that belong to no single input, such as totals."""
SERVER_ERROR: Final = 500
REFUSED_WITH: Final = " with "
"""In the response of an outcome, this introduces the field that shows a refusal, as in `200 with errors`."""

Headers = tuple[tuple[bytes, bytes | None], ...]


class Step(NamedTuple):
    """A step is one HTTP request of a journey. In its texts, `{name}` stands for a value that an earlier step keeps."""

    route: str
    """The method and the URL with its placeholders, such as `POST shop:8080/carts/{cart}`."""
    url: str
    body: bytes
    headers: Headers
    keep: dict[str, str] = {}  # noqa: RUF012 - it is never changed
    """For each value to keep, where the response has it: the path of a field of JSON, or a `/regular expression/`."""
    statuses: tuple[int, ...] = ()
    """The statuses that mean success; empty for all from 200 to 299."""
    wait_s: int = 0
    """The pause before the request."""

    @property
    def method(self) -> str:
        return self.route.partition(" ")[0]

    @property
    def only_reads(self) -> bool:
        return self.method == "GET"


def main_step(steps: Sequence[Step]) -> Step:
    """Return the step by which reports name a journey: the last one that writes."""
    return next((step for step in reversed(steps) if not step.only_reads), steps[-1])


class Response(NamedTuple):
    """This is what a client has learned about one step. Fields with the name of a secret are masked."""

    status: int | None
    """None if no response came."""
    body: bytes = b""
    """The beginning of the body."""
    is_success: bool = False
    """Whether it has a status that the step expects, and all values that the step keeps."""
    fields: Fields = {}  # noqa: RUF012 - it is never changed
    """The fields of the body below `body`, and the header `location`."""
    attempts: int = 1
    """How often the request was sent."""
    lacks: str = ""
    """A field or a pattern that the step keeps, and that the response does not have."""

    @property
    def shows_service(self) -> bool:
        """Whether the service has done its job. It may rightly refuse a request with a status below 500."""
        return self.status is not None and self.status < SERVER_ERROR

    def __str__(self) -> str:
        text = " ".join(self.body.decode(errors="replace").split())
        text = "no response" if self.status is None else f"the status {self.status} {text}".rstrip()
        return (
            text + f", without {self.lacks}" * bool(self.lacks) + f" at attempt {self.attempts}" * (self.attempts > 1)
        )


class Input(NamedTuple):
    """An input is one record or row that the test writes for the services, or one *journey*: the HTTP requests that one
    client sends to them in a row. A journey has the route, the URL, the body and the headers of its `main_step`."""

    topic: str
    """The topic of a record. For a request it is the route, such as `POST orders:8080/orders`, and for a row a name
    such as `the table outbox`."""
    partition: int
    """Requests with the same number here are sent one after the other, like the records of a partition."""
    number: int
    """Its running number among the inputs of its topic."""
    key: bytes | None
    value: bytes | None
    headers: Headers
    fields: Fields
    text: str
    """The beginning of its value, for reports."""
    url: str = ""
    """The URL of a request; empty for a record."""
    timestamp_ms: int = 0
    """The event time of a record. It is the same in every run, however late the record is written."""
    steps: tuple[Step, ...] = ()
    """The requests of a journey. It ends at the first one that has no success."""
    retries: int = 0
    """How often the client repeats a request that got no response."""


class Reply(NamedTuple):
    """This is the fixed response to all HTTP requests whose URL begins with `origin` and `path`."""

    origin: str
    path: str
    status: int
    body: bytes
    media_type: str


class Schema(NamedTuple):
    """This is a schema that the registry has at the start of each run."""

    subject: str
    kind: str
    """`AVRO`, `PROTOBUF` or `JSON`."""
    text: str


class TestedService(NamedTuple):
    """This is one of the user's services, with all that is needed to start its instances."""

    name: str
    """Its host name on the simulated network. Its instances are called `NAME-1`, `NAME-2` and so on."""
    entry_point: str
    instances: int
    environment: dict[str, str]
    directory: str
    """Its working directory; empty for the current one."""
    migration: str | None
    """A command that runs once before any service starts, with the variables and in the directory of this one."""
    healthy_dependencies: tuple[str, ...] = ()
    """The names of the services and stores that must be healthy before its first start."""


class Topic(NamedTuple):
    """This is a topic that exists before the services start."""

    partitions: int
    config: dict[str, str]


class InputTable(NamedTuple):
    """This is a table into which the test inserts inputs."""

    url: StoreUrl
    name: str
    """Its name in SQL, without quotes. It may begin with a schema."""


class Role(Enum):
    """A role says what a target is for. Its value is the name of the option with which the user assigns it."""

    OUTPUT = "output"
    """The target holds results of the service. A pass needs a checked output."""
    DEAD_LETTERS = "dead-letters"
    """The target holds inputs that the service has given up on. Such an input is not lost."""
    BOOKKEEPING = "bookkeeping"
    """The service keeps the target for itself, as a changelog or a cache. What differs there is only noted."""
    IGNORED = "ignore"


class Assignment(NamedTuple):
    """This is the role of one target, with the words that explain it to the user."""

    role: Role
    reason: str = ""


class Outcome(NamedTuple):
    """An outcome is all effects of one input together, without ids, times and other varying values."""

    source: str
    """Where the input went, such as `topic orders` or `POST shop/orders`."""
    response: str
    """The status of a request, such as `201` or `200 with errors`, or `no response`; empty for a record."""
    effects: tuple[str, ...]
    """The summary of each sort of effect, such as `row orders {status: paid}`."""

    @classmethod
    def of(cls, source: str, response: str, effects: Iterable[str]) -> Outcome:
        """Return an outcome with its effects in their fixed order, in which rows come first."""
        return cls(source, response, tuple(sorted(set(effects), key=lambda text: (not text.startswith("row "), text))))

    @property
    def parts(self) -> list[str]:
        return [*filter(None, [self.response]), *(self.effects or [NOTHING])]

    def __str__(self) -> str:
        return "; ".join(self.parts)


class Kind(Enum):
    """A kind says what an outcome means for its input. `outcomes.py` has the rules."""

    USUAL = "usual"
    UNCONFIRMED = "unconfirmed"
    """A request that was refused or got no response has all of its effects, or none."""
    DEAD_LETTER = "dead letter"
    NEW = "new"
    LOSS = "lost"
    UNCOMPARED = "not compared"
    """The input waits for its batch to fill, or lacks an effect that inputs also lack without faults."""


class Judged(NamedTuple):
    """This is the outcome of an input, with its meaning."""

    outcome: Outcome
    kind: Kind
    is_confirmed: bool
    """False for a request that was refused, or got no response."""
    is_approved: bool = False
    only_values_differ: bool = False
    """Whether it would be usual if no constant had changed."""

    def is_among(self, outcomes: Iterable[Outcome]) -> bool:
        """Return whether one of these outcomes covers this one. For a request that failed, only the effects count."""
        if not self.is_confirmed:
            outcomes = (other._replace(response=self.outcome.response) for other in outcomes)
        return self.outcome in outcomes


class Verb(StrEnum):
    """The verbs of facts, in the order in which the approved file lists them."""

    OCCURS = "occurs"
    CARRIES = "carries"
    COMPUTES = "computes"
    SETS = "sets"
    RESPONDS = "responds with"
    ADDS = "adds"
    HAS = "has"


class Fact(NamedTuple):
    """A fact is a statement about an effect or an outcome, such as `carries cents as amount`."""

    verb: Verb
    value: str
    """The count, the field of the input, an example, the state or the amount; empty if the verb needs none."""
    field: str
    """The field of the effect, of the response or of the total; empty for `Verb.OCCURS`."""

    @property
    def aspect(self) -> str:
        """What a run must show to decide this fact."""
        needs = {Verb.CARRIES: self.value, Verb.COMPUTES: self.value.rpartition(" ")[2], Verb.ADDS: self.field}
        return f"{self.verb} {needs[self.verb]}" if self.verb in needs else self.verb

    @property
    def rank(self) -> tuple[int, str, str]:
        """The position of this fact in a list."""
        return list(Verb).index(self.verb), self.field, self.value

    @property
    def object(self) -> str:
        """The words after the verb."""
        if self.verb == Verb.CARRIES and self.value != self.field:
            return f"{self.value} as {self.field}"
        texts = {
            Verb.COMPUTES: f"{self.field} as {self.value}",
            Verb.SETS: f"{self.field} to {self.value}",
            Verb.ADDS: f"{self.value} to {self.field}",
        }
        return texts.get(self.verb, self.field or self.value)

    def __str__(self) -> str:
        return f"{self.verb} {self.object}"


class Detail(NamedTuple):
    """A detail is a fact with the outcome that it is about. One effect stands as an outcome with only that effect."""

    subject: Outcome
    fact: Fact


class Sighting(NamedTuple):
    """A sighting says which facts were true of an outcome or an effect on one occasion. See `facts.py`."""

    subject: Outcome
    examined: frozenset[str]
    """The `Fact.aspect` of the facts that this sighting decides."""
    certain: frozenset[Fact]
    """The facts that were true, and not by chance."""
    possible: frozenset[Fact]
    """The facts that were true at least once."""


class Approvals(NamedTuple):
    """These are the outcomes in the file that the team has committed."""

    path: str
    usual: frozenset[Outcome]
    """These must occur without faults."""
    allowed: frozenset[Outcome]
    lost: frozenset[Outcome]
    """The losses that the team accepts."""
    details: frozenset[Detail] = frozenset()
    """The facts that must stay true."""

    def cover(self, judged: Judged, cleaned: Sequence[str] = ()) -> bool:
        """Return whether an outcome is approved. It may lack the rows of the `cleaned` tables, such as `row outbox`."""
        entries = self.lost if judged.kind is Kind.LOSS else self.usual | self.allowed
        kept = (
            own._replace(effects=tuple(text for text in own.effects if text.partition(" {")[0] not in cleaned))
            for own in entries
        )
        return judged.is_among(entries) or (bool(cleaned) and judged.is_among(kept))


class Demands(NamedTuple):
    """This is what the user demands of the effects, besides that nothing is lost."""

    roles: dict[str, Role] = {}  # noqa: RUF012 - it is never changed
    """The roles that the user has assigned, by the name of a target or by a pattern."""
    exactly_once: bool = False
    strict: bool = False
    """Whether a new outcome, a wrong order and a race fail the test."""
    approvals: Approvals | None = None
    approves: bool = False
    """Whether the test collects outcomes for the file, so that no new one fails it."""
    late_s_max: int = HOUR_S
    """How long a run goes on before a missing effect is reported."""
    redact: Callable[[str], str] = str
    """Masks the secrets of the system in a text."""

    @property
    def lists_outcomes(self) -> bool:
        """Whether there is a file of approved outcomes, or will be one."""
        return self.approves or self.approvals is not None

    def names(self, role: Role) -> list[str]:
        """Return the names and patterns that the user has given this role."""
        return [name for name, own in self.roles.items() if own is role]


class ServiceTest(NamedTuple):
    """This is what the command line or the system file says about the services."""

    services: list[TestedService]
    """The services, in the order in which they start."""
    traced: bool
    """Whether Python commands run as traced processes. On simulated time, other commands always do."""
    topics: list[str]
    """The input topics."""
    declared_topics: dict[str, Topic]
    inputs: list[Input]
    """All records and requests, in the order in which they are sent. Other data refers to them by their index here."""
    spare_requests: list[Input]
    """Further requests. After the faults they show whether a route serves again, and their effects are not judged."""
    group: str | None
    partitions: int
    seconds: float
    """The working time of the service over which the inputs and the faults are spread."""
    quiet_s: float
    """The longest time for which the service may hold back an effect without a fault."""
    demands: Demands
    passwords: dict[str, str]
    """The password of each SCRAM user."""
    cluster_addresses: list[str]
    refused_addresses: list[str]
    stores: list[StoreDescription]
    replies: list[Reply]
    registry_url: str | None
    schemas: list[Schema]
    before: dict[str, list[Step]] = {}  # noqa: RUF012 - it is never changed
    """The steps that run once before the inputs, by the route of the journeys that get their cookies and values. Those
    for all journeys come first, under the empty route."""
    tables: dict[str, InputTable] = {}  # noqa: RUF012 - it is never changed
    """The tables of `--table`, by the `Input.topic` of their rows."""
    mail_servers: Sequence[str] = ()
    """The `host:port` of each stand-in for SMTP."""
    implicit_tls: Sequence[str] = ()
    """Those of them that greet only after the client's TLS handshake."""
    sees_all_calls: bool = True
    """False in real time, where a call to another service is seen only if it uses the name of that service."""
    shared_directory: str = ""
    """Where all runs keep the prepared data of the stores; empty for the directory that holds those of the runs."""

    @property
    def has_servers(self) -> bool:
        """Whether there is a store that a fault can strike."""
        return any(store.url is not None for store in self.stores)

    def partitions_of(self, topic: str) -> int:
        """Return the number of partitions that a topic has if the test creates it."""
        return self.declared_topics[topic].partitions if topic in self.declared_topics else self.partitions


class Target(NamedTuple):
    """A target is what a service writes to: a topic, a table, a family of Redis keys, or an HTTP route."""

    name: str
    is_append_only: bool
    """True if each write adds an effect, as in a topic. False if it may replace one, as in a table."""
    allows_duplicates: bool = False
    """Whether a repeated effect is harmless even under `--exactly-once`, as that of an HTTP PUT is."""
    expires: bool = False
    """Whether the store removes the entries by itself after some time."""


class Unseen(NamedTuple):
    """This describes a store or a file that the service writes, and that no check can read."""

    reason: str
    may_hold_results: bool = True
    """Whether there is no verdict if nothing else is checked."""
    ignored_as: str = ""
    """The value of `--ignore` that accepts it."""


class Observation(NamedTuple):
    """An observation is what a service has done in one run."""

    effects: dict[Target, list[Fields]]
    """The committed records, the rows, and the calls that each target has got."""
    written: dict[int, Location]
    """The partition and the offset of each input that was written. A request counts if it got a 2xx response."""
    uncommitted: frozenset[int] = frozenset()
    """The inputs that a group has not committed."""
    redelivered: frozenset[int] = frozenset()
    """The inputs that the service has received more than once."""
    queues: frozenset[Target] = frozenset()
    """The targets from which the system takes items again: an outbox, or a topic to which a service subscribes."""
    unconfirmed: dict[int, Location] = {}  # noqa: RUF012 - it is never changed
    """The requests that got no response, or one with an error. Each must have all of its effects, or none."""
    unseen: dict[str, Unseen] = {}  # noqa: RUF012 - it is never changed
    """The stores and the files that were written and cannot be read, by name. Only the plain reference has them."""
    responses: dict[int, tuple[Response, ...]] = {}  # noqa: RUF012 - it is never changed
    """For each journey that has ended, the result of each step that it has taken."""
    stored_words: frozenset[str] = frozenset()
    """The words in all changes of the stores, and their possible states as `name=value`, in lower case. They include
    the states that a row has only passed through."""

    def stored_values(self, path: str) -> set[str]:
        """Return the possible states that the stores have had in the fields with the name of this one."""
        prefix = f"{name_of(path).lower()}="
        return {word.removeprefix(prefix) for word in self.stored_words if word.startswith(prefix)}


class Recording(NamedTuple):
    """A recording is the result of a run without faults."""

    observation: Observation
    clients: Clients
    events: list[Event]
    """The events since the first input was written."""


class References(NamedTuple):
    """These are the observations of the three runs without faults."""

    plain: Observation
    retimed: Observation
    """This run had the same inputs, but later, in bursts, and one partition after the other. What differs from `plain`
    varies by itself."""
    thinned: Observation
    """This run lacked a third of the inputs. What differs from `plain` shows what a loss looks like."""


class Difference(NamedTuple):
    """A difference is one way in which a run with faults departs from the references."""

    rule: str
    """`LOSS`, `DUPLICATE`, `WRONG_STATE`, `WRONG_ORDER` or `NEW_OUTCOME` of `observed`."""
    target: Target
    text: str
    """What differs. If `input` is set, this is the rest of a sentence whose subject is that record."""
    input: int | None = None
    paths: tuple[str, ...] = ()
    """The fields whose values differ; empty if whole effects are missing, or are too many."""
    inflates_total: bool = False
    """Whether this is a duplicate that a number counts twice, so that no reader can filter it out."""
    judged: Judged | None = None
    """The outcome of the input, if this difference makes it a loss or a new outcome; or that of a wrong total."""


class Assessment(NamedTuple):
    """An assessment is all that the judge has found in one observation."""

    differences: list[Difference]
    outcomes: dict[int, Judged]
    """The outcome of each input that was sent."""
    compared: dict[Target, int]
    """How many inputs and keys were compared in each target."""
    sightings: set[Sighting]
    """What the effects and the outcomes that only faults produce have carried and added."""
    roles: dict[Target, Assignment] = {}  # noqa: RUF012 - it is never changed
    """The role of each target of the run, including those that only faults reach."""


class TrialResult(NamedTuple):
    """This is the result of a run that was compared with the references, whether it has passed or not."""

    faults: int
    """How many faults have struck."""
    differences: list[Difference]
    """The first difference of each sort in each target. In a run that has passed, all of them are tolerated."""
    struck: dict[tuple[str, str], set[str]] = {}  # noqa: RUF012 - it is never changed
    """The aimed faults that were seen to strike, in their order, by moment and kind. Each has the rules of the
    differences that it has caused, and what else its cell must say."""
    stall: str = ""
    """If the service got stuck at an input that cannot be parsed: the warning about that."""
    outcomes: dict[Judged, int] = {}  # noqa: RUF012 - it is never changed
    """How many inputs have had each outcome."""
    compared: dict[Target, int] = {}  # noqa: RUF012 - it is never changed
    ends_unusually: bool = False
    """Whether the service has given up on several of the last inputs, so that it may not have recovered."""
    error_paths: Sequence[Any] = ()
    """The `profile.ErrorPath` of each moment that the service has reached only after a fault."""
    late_s: dict[Target, float] = {}  # noqa: RUF012 - it is never changed
    """The targets that got an effect only after the service's timeouts, each with the time that the run had waited."""
    sightings: Set[Sighting] = frozenset()
    seconds: float = 0
    """How long the run had lasted when it was judged."""
    digest: str = ""
    """The hash of its steps before any wait for late effects."""
    cleaned: tuple[Target, ...] = ()
    """The tables from which the service has removed rows while a control run was waiting for its end."""
    roles: dict[Target, Assignment] = {}  # noqa: RUF012 - it is never changed
