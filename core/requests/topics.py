"""CreateTopics, DeleteTopics, CreatePartitions: answered when their result can be used.

Knows: how a decision about topics becomes a response.  Does not know: the rules of decisions (`quorum`).
Invariant: a success is answered when every live broker knows of it, or after the client's timeout.
"""

from collections.abc import Callable

from odradek.core.broker import Broker
from odradek.core.cluster.links import Unanswered
from odradek.core.cluster.new_topics import CREATE_MS, wanted_topic
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.machine import Out
from odradek.core.quorum.controller import Controller
from odradek.core.quorum.view import Decision
from odradek.core.requests.decisions import settle
from odradek.core.requests.mirror_guard import REFUSAL, is_closed_to
from odradek.core.security.acl import CLUSTER_NAME, Operation, ResourceType
from odradek.core.types import Now
from odradek.core.wire.topics import (
    CreatableTopicResult,
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreatePartitionsTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
    DeletableTopicResult,
    DeleteTopicsRequest,
    DeleteTopicsResponse,
    DeleteTopicState,
)


def create_topics(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a CreateTopics request (key 19)."""
    body: CreateTopicsRequest = call.body
    blank = tuple(CreatableTopicResult(name=one.name) for one in body.topics)

    def decide(controller: Controller) -> Decision[tuple[CreatableTopicResult, ...]]:
        return controller.create_topics(body.topics, body.validate_only)

    settle(broker, call, decide, blank, _created, now, out, body.timeout_ms)


def _created(
    broker: Broker, call: Call, results: tuple[CreatableTopicResult, ...], code: ErrorCode | None, out: Out
) -> None:
    if code is not None:
        results = tuple(
            [CreatableTopicResult(name=one.name, error_code=code, error_message=None, configs=()) for one in results]
        )
    broker.reply(call, CreateTopicsResponse(topics=results), out)


def delete_topics(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a DeleteTopics request (key 20)."""
    body: DeleteTopicsRequest = call.body
    wanted = body.topics if call.version >= 6 else tuple(DeleteTopicState(name=name) for name in body.topic_names)
    blank = tuple(DeletableTopicResult(name=one.name, topic_id=one.topic_id) for one in wanted)
    settle(broker, call, lambda it: it.delete_topics(wanted), blank, _deleted, now, out, body.timeout_ms)


def _deleted(
    broker: Broker, call: Call, results: tuple[DeletableTopicResult, ...], code: ErrorCode | None, out: Out
) -> None:
    if code is not None:
        results = tuple(
            [DeletableTopicResult(name=one.name, topic_id=one.topic_id, error_code=code) for one in results]
        )
    broker.reply(call, DeleteTopicsResponse(responses=results), out)


def create_partitions(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a CreatePartitions request (key 37)."""
    body: CreatePartitionsRequest = call.body
    blank = tuple(CreatePartitionsTopicResult(name=one.name) for one in body.topics)

    def decide(controller: Controller) -> Decision[tuple[CreatePartitionsTopicResult, ...]]:
        closed = {topic.name: None for topic in body.topics if is_closed_to(call, controller.image, topic.name)}
        wanted = [topic for topic in body.topics if topic.name not in closed]
        decision = controller.create_partitions(wanted, body.validate_only)
        refusals = [
            CreatePartitionsTopicResult(name=name, error_code=ErrorCode.POLICY_VIOLATION, error_message=REFUSAL)
            for name in closed
        ]
        return Decision(decision.records, (*decision.reply, *refusals))

    settle(broker, call, decide, blank, _grown, now, out, body.timeout_ms)


def _grown(
    broker: Broker, call: Call, results: tuple[CreatePartitionsTopicResult, ...], code: ErrorCode | None, out: Out
) -> None:
    if code is not None:
        results = tuple([CreatePartitionsTopicResult(name=one.name, error_code=code) for one in results])
    broker.reply(call, CreatePartitionsResponse(results=results), out)


Resume = Callable[[Broker, Call, dict[str, ErrorCode], Out], None]
"""A module-level function: continues a call after topics were created, with the errors of those that were not."""


class AutoCreateCall:
    """A request that continues when the topics that it needs exist."""

    __slots__ = ("broker", "call", "names", "resume")

    def __init__(self, broker: Broker, call: Call, names: list[str], resume: Resume) -> None:
        self.broker = broker
        self.call = call
        self.names = names
        self.resume = resume

    def answered(self, body: CreateTopicsResponse, now: Now, out: Out) -> None:
        """The controller has decided (see `Asker`).  A topic that another request created meanwhile is no error."""
        errors = {result.name: ErrorCode(result.error_code) for result in body.topics if result.error_code}
        there = [name for name, code in errors.items() if code == ErrorCode.TOPIC_ALREADY_EXISTS]
        for name in there:
            del errors[name]
        self.resume(self.broker, self.call, errors, out)

    def unanswered(self, why: Unanswered, now: Now, out: Out) -> None:
        """There is no active controller now: the client must retry."""
        self.resume(self.broker, self.call, dict.fromkeys(self.names, ErrorCode.LEADER_NOT_AVAILABLE), out)


def is_creatable_by(broker: Broker, call: Call, name: str, out: Out) -> bool:
    """Whether a topic may be created because this request needs it."""
    authorizer = broker.authorizer
    return authorizer.allows(call.session, Operation.DESCRIBE, ResourceType.TOPIC, name) and (
        authorizer.allows(call.session, Operation.CREATE, ResourceType.CLUSTER, CLUSTER_NAME)
        or authorizer.admits(call, Operation.CREATE, ResourceType.TOPIC, name, out)
    )


def create_missing(broker: Broker, call: Call, names: list[str], resume: Resume, now: Now, out: Out) -> None:
    """Create topics because a request names them, then continue the call."""
    wanted = tuple(wanted_topic(broker, name) for name in names)
    request = CreateTopicsRequest(topics=wanted, timeout_ms=CREATE_MS)
    broker.controllers.ask(request, 2 * CREATE_MS, AutoCreateCall(broker, call, names, resume), now, out)
    out.note("topics created because they were asked for", count=len(names))
