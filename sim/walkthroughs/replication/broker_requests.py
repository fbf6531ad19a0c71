"""These walkthroughs check the requests that a real broker sends to its controller, which is scripted."""

from operator import methodcaller
from typing import Any, Final

from odradek.core.controller.state import records
from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.wire import brokers
from odradek.core.wire.envelope import DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse
from odradek.core.wire.fetch import FetchRequest
from odradek.core.wire.frames import decode_request, encode_request, encode_response, payload
from odradek.core.wire.membership import FindCoordinatorRequest
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.placement import ListPartitionReassignmentsRequest
from odradek.core.wire.producers import AllocateProducerIdsRequest, AllocateProducerIdsResponse, InitProducerIdRequest
from odradek.core.wire.registry import NAMES
from odradek.core.wire.structs import encode_versioned
from odradek.core.wire.topics import CreateTopicsRequest, CreateTopicsResponse
from odradek.core.wire.versions import ApiVersion, ApiVersionsRequest, ApiVersionsResponse
from odradek.sim.clients.contents import filled
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.kafka_numbers import EMPTY_DISK, NO_LEADER, TRANSACTION_KEY_TYPE, USE_DEFAULT
from odradek.sim.walkthroughs.replication.peers import (
    NODE,
    SOON_MS,
    Caller,
    Incoming,
    api_versions,
    expect_delay,
    expect_error,
    in_turn,
)
from odradek.sim.walkthroughs.replication.scripted_brokers import assigned_topic
from odradek.sim.walkthroughs.replication.scripted_controller import (
    BROKER_EPOCH,
    BROKERS,
    CONTROLLER,
    QUORUM_EPOCH,
    TOPIC_ID,
    ScriptedController,
    fencing,
    partition_change,
)
from odradek.sim.walkthroughs.replication.scripted_quorum import ScriptedQuorum, fetch_response
from odradek.sim.walkthroughs.sandbox import Sandbox

HEARTBEAT_MS: Final = 700
RETRY_MS: Final = 100
"""The pause before a broker repeats a registration or a heartbeat that has not made it a live member."""
NO_CONTROLLER_MS: Final = 2000
"""How long a broker that shuts down waits for a controller that does not respond."""
HANDOVER_MS: Final = 3000
"""How long it waits for a controller that responds, but does not let it go: half of `stop_ms_max`."""
IDLE_MS: Final = 3000
DIAL_MS: Final = 1000
RECONNECT_MS: Final = 700
"""A time after which every backoff of a connection is over. The longest is 500 ms and a jitter of a fifth."""
FORWARD_BACKOFFS_MS: Final = (100, 200, 400, 400)
"""The pauses after failed attempts to forward one request. They double up to a limit."""
FORWARD_MS: Final = 60_000
"""How long a forwarded request waits for a controller to become active."""
CONTROLLER_RETRY_MS: Final = 1000
"""The pause before a standby controller repeats its registration."""
IN_FLIGHT_MAX: Final = 2
QUEUED_MAX: Final = 1
WAITING_MAX: Final = 2
NO_PRODUCER_ID: Final = -1
INTERNAL_REPLICAS: Final = 3
"""The number of replicas that an internal topic should have, if the cluster has that many brokers."""
FIRST_BROKER, SECOND_BROKER = BROKERS
ANY_ASSIGNMENT: Final = ((SECOND_BROKER,),)


def _next(controller: ScriptedController, kind: type, delay_ms: int) -> Incoming:
    """Return the broker's next request of this class, which must come after this delay."""
    since_ms = controller.sandbox.now_ms
    request = controller.take(kind)
    expect_delay(controller.sandbox, f"the next {kind.__name__}", since_ms, delay_ms)
    return request


def _expect_shutdown(controller: ScriptedController, why: str, delay_ms: int) -> None:
    host = controller.node.host
    since_ms = controller.sandbox.now_ms
    host.stop()
    controller.sandbox.run_until(lambda: host.node is None)
    expect_delay(controller.sandbox, f"the end of a broker {why}", since_ms, delay_ms, delay_ms + RETRY_MS)
    controller.sandbox.sleep(SOON_MS)


def _hurry_heartbeats(controller: ScriptedController) -> None:
    """A broker that learns of its fencing sends a heartbeat at once, unless one is in flight. With two in flight, it
    would take the response to the first for proof that its session was valid when it sent the second."""
    heartbeat = brokers.BrokerHeartbeatRequest
    fenced = fencing(NODE, is_fenced=True)
    unfenced = fencing(NODE, is_fenced=False)
    fenced.broker_epoch = unfenced.broker_epoch = controller.broker_epoch
    controller.expect_none(heartbeat)
    controller.commit(fenced)
    in_flight = _next(controller, heartbeat, delay_ms=0)
    controller.commit(records.NoOpRecord())
    controller.commit(unfenced)
    controller.expect_none(heartbeat)
    controller.accept_heartbeat(in_flight)


def _check_shutdowns(controller: ScriptedController) -> None:
    """A broker that shuts down ends as soon as it may go. Otherwise it waits for a bounded time."""
    node = controller.node
    heartbeat, registration = brokers.BrokerHeartbeatRequest, brokers.BrokerRegistrationRequest
    stale = brokers.BrokerHeartbeatResponse(error_code=ErrorCode.STALE_BROKER_EPOCH)
    _expect_shutdown(controller, "that may go", delay_ms=0)
    for why, response, delay_ms in (
        ("that may not go", brokers.BrokerHeartbeatResponse(is_fenced=False), HANDOVER_MS),
        ("that is no longer registered", stale, NO_CONTROLLER_MS),
        ("without a controller", None, NO_CONTROLLER_MS),
    ):
        controller.handlers[heartbeat] = controller.accept_heartbeat
        node.start()
        node.settle()
        controller.handlers[heartbeat] = (
            controller.inbox.append if response is None else methodcaller("respond", response)
        )
        _expect_shutdown(controller, why, delay_ms)

    del controller.handlers[registration]
    node.start()
    _expect_shutdown(controller, "that has not registered", delay_ms=0)


def broker_keeps_its_registration(sandbox: Sandbox) -> None:
    """A broker serves clients only when it is unfenced, sends heartbeats at its interval, and registers again if the
    controller has forgotten it. It stops when the controller allows that, or after a bounded wait. It halts if the
    cluster will never accept it, unless it has joined before."""
    controller = ScriptedController(
        sandbox, {"broker.heartbeat.interval.ms": HEARTBEAT_MS}, {"stop_ms_max": 2 * HANDOVER_MS}
    )
    node = controller.node
    heartbeat, registration = brokers.BrokerHeartbeatRequest, brokers.BrokerRegistrationRequest
    stale = brokers.BrokerHeartbeatResponse(error_code=ErrorCode.STALE_BROKER_EPOCH)
    _check_shutdowns(controller)
    # A registration names the epoch of the last clean stop, and is repeated until it is accepted.
    node.start()
    request = controller.take(registration)
    sandbox.expect("the previous epoch after a clean stop", request.body.previous_broker_epoch, controller.broker_epoch)
    request.respond(brokers.BrokerRegistrationResponse(error_code=ErrorCode.DUPLICATE_BROKER_REGISTRATION))
    _next(controller, registration, RETRY_MS).disconnect()
    unpublished_epoch = 99  # The broker's metadata never reaches this offset.
    _next(controller, registration, RETRY_MS).respond(
        brokers.BrokerRegistrationResponse(broker_epoch=unpublished_epoch)
    )
    # A fenced broker repeats its heartbeat soon, and serves no client. If it is unknown, it registers again at once.
    _next(controller, heartbeat, RETRY_MS).respond(brokers.BrokerHeartbeatResponse(is_fenced=True))
    _next(controller, heartbeat, RETRY_MS).respond(stale)
    sandbox.require(not node.host.accepts(PORT), "a fenced broker accepts clients")
    controller.accept_registration(_next(controller, registration, delay_ms=0))
    controller.accept_heartbeat(controller.take(heartbeat))
    # An unfenced broker keeps its interval, but repeats a failed heartbeat soon.
    _next(controller, heartbeat, HEARTBEAT_MS).respond(
        brokers.BrokerHeartbeatResponse(error_code=ErrorCode.NOT_CONTROLLER)
    )
    controller.accept_heartbeat(_next(controller, heartbeat, RETRY_MS))
    _hurry_heartbeats(controller)
    # A process that has joined before outlives a final refusal, and tries again.
    _next(controller, heartbeat, HEARTBEAT_MS).respond(stale)
    fatal = sandbox.rng.choice(
        (ErrorCode.INCONSISTENT_CLUSTER_ID, ErrorCode.INVALID_REGISTRATION, ErrorCode.UNSUPPORTED_VERSION)
    )
    _next(controller, registration, delay_ms=0).respond(brokers.BrokerRegistrationResponse(error_code=fatal))
    controller.accept_registration(_next(controller, registration, HEARTBEAT_MS))
    # A new process halts at the same refusal.
    node.host.kill()
    sandbox.sleep(SOON_MS)
    controller.inbox.clear()
    node.start()
    node.may_halt = True
    controller.take(registration).respond(brokers.BrokerRegistrationResponse(error_code=fatal))
    sandbox.eventually(f"the broker has halted for {fatal.name}", lambda: fatal.name in (node.host.halted or ""))
    # A broker with an empty disk says so, because the controller must not count on its logs.
    node.host.wipe()
    node.start()
    sandbox.expect(
        "the previous epoch of an empty disk", controller.take(registration).body.previous_broker_epoch, EMPTY_DISK
    )


def _forward(controller: ScriptedController, name: str) -> Caller:
    """Send a request that the broker must forward, on a new connection."""
    client = Caller(controller.node, PORT)
    client.send(assigned_topic(name, ANY_ASSIGNMENT), controller.rng.randint(2, 7))
    return client


def _respond(envelope: Incoming, client: Caller, name: str) -> None:
    """Respond to a forwarded request. The client must get that response."""
    inner = decode_request(memoryview(envelope.body.request_data))
    client.sandbox.expect("the forwarded request", inner.body, assigned_topic(name, ANY_ASSIGNMENT))
    response = filled(CreateTopicsResponse, inner.api_version, name=name, error_code=ErrorCode.POLICY_VIOLATION)
    frame = encode_response(inner.api_key, inner.api_version, inner.correlation_id, response)
    envelope.respond(EnvelopeResponse(response_data=payload(frame)))
    client.sandbox.expect("the forwarded response", client.receive(SOON_MS), response)


def _expect_closed(controller: ScriptedController, request: Incoming, after: str, delay_ms: int = 0) -> None:
    since_ms = controller.sandbox.now_ms
    controller.sandbox.run_until(lambda: request.conn not in controller.connections)
    expect_delay(controller.sandbox, f"the end of a connection after {after}", since_ms, delay_ms)


def _check_greetings(controller: ScriptedController) -> None:
    """A connection is used only after a valid ApiVersions response, which may be that of an older node (KIP-511)."""
    usual = controller.handlers.pop(ApiVersionsRequest)
    client = _forward(controller, "greeted")
    # The broker closes a connection whose ApiVersions response is missing, has an error, or is not its own.
    _expect_closed(controller, controller.take(ApiVersionsRequest), "no versions", DIAL_MS)
    request = controller.take(ApiVersionsRequest)
    request.respond(ApiVersionsResponse(error_code=ErrorCode.INVALID_REQUEST))
    _expect_closed(controller, request, "an error instead of versions")
    request = controller.take(ApiVersionsRequest)
    request.correlation_id += 1
    request.respond(api_versions())
    _expect_closed(controller, request, "versions with a wrong correlation id")
    # After a refusal, it tries the highest version that the peer names, but always a lower one than before.
    for version, highest in ((4, 2), (2, 9), (1, 0), (0, 0)):
        request = controller.take(ApiVersionsRequest)
        controller.sandbox.expect("the version of ApiVersions", request.version, version)
        request.version = 0
        served = (ApiVersion(api_key=request.key, max_version=highest),)
        request.respond(ApiVersionsResponse(error_code=ErrorCode.UNSUPPORTED_VERSION, api_keys=served))
    _expect_closed(controller, request, "the refusal of every version")
    # It sends no Envelope to a peer that does not serve that request.
    request = controller.take(ApiVersionsRequest)
    request.respond(ApiVersionsResponse())
    controller.expect_none(EnvelopeRequest, RECONNECT_MS)
    controller.handlers[ApiVersionsRequest] = usual
    request.disconnect()
    # A response that matches no request closes the connection. The request is then forwarded again.
    request = controller.take(EnvelopeRequest)
    request.correlation_id += 1
    request.respond(EnvelopeResponse())
    _expect_closed(controller, request, "a response with a wrong correlation id")
    request = controller.take(EnvelopeRequest)
    _respond(request, client, "greeted")
    request.conn.send(to_server=False, data=request.response)
    _expect_closed(controller, request, "a response without a request")


def _check_producer_ids(controller: ScriptedController) -> None:
    """Producers that wait together share one request for a block, and each id is handed out once."""
    producers = [Caller(controller.node, PORT) for _ in range(3)]

    def request_ids() -> Incoming:
        for producer in producers:
            producer.send(InitProducerIdRequest(transactional_id=None), version=4)
        request = controller.take(AllocateProducerIdsRequest, SOON_MS)
        controller.expect_none(AllocateProducerIdsRequest)
        return request

    def expect_ids(*promised: int) -> None:
        ids = sorted(producer.receive(SOON_MS).producer_id for producer in producers)
        controller.sandbox.expect("the producer ids", ids, list(promised))

    # Without a block, each producer gets an error.
    request_ids().respond(AllocateProducerIdsResponse(error_code=ErrorCode.NOT_CONTROLLER))
    expect_ids(NO_PRODUCER_ID, NO_PRODUCER_ID, NO_PRODUCER_ID)
    # A block with too few ids is followed by a request for the next one.
    first_block, second_block = 10, 50
    request_ids().respond(AllocateProducerIdsResponse(producer_id_start=first_block, producer_id_len=2))
    controller.take(AllocateProducerIdsRequest).respond(
        AllocateProducerIdsResponse(producer_id_start=second_block, producer_id_len=2)
    )
    expect_ids(first_block, first_block + 1, second_block)
    # The rest of a block is handed out although the request for the next one fails.
    request_ids().disconnect()
    expect_ids(NO_PRODUCER_ID, NO_PRODUCER_ID, second_block + 1)


def _requests_reach_the_controller(sandbox: Sandbox) -> None:
    """A broker forwards a client's request until a controller takes it or the client leaves, and returns the response
    unchanged. It bounds the requests in flight, and closes a connection that is idle or sends nonsense. For a topic
    that it creates by itself, it names only the defaults that its own file sets."""
    limits = {
        "link_requests_in_flight": IN_FLIGHT_MAX,
        "link_requests_waiting": QUEUED_MAX,
        "link_idle_ms_max": IDLE_MS,
        "dial_ms_max": DIAL_MS,
    }
    controller = ScriptedController(sandbox, {"auto.create.topics.enable": "true"}, limits)
    _check_greetings(controller)
    sandbox.sleep(RECONNECT_MS)
    lost_before = len(controller.node.logged("request to the controller lost"))
    # A request is forwarded again after a growing pause, until its client leaves.
    client = _forward(controller, "abandoned")
    for delay_ms in (0, *FORWARD_BACKOFFS_MS):
        _next(controller, EnvelopeRequest, delay_ms).respond(EnvelopeResponse(error_code=ErrorCode.NOT_CONTROLLER))
    client.close()
    controller.expect_none(EnvelopeRequest, RECONNECT_MS)
    # If the controller cannot take a request at all, the client's connection is closed.
    for refusal in (EnvelopeResponse(), EnvelopeResponse(error_code=ErrorCode.UNSUPPORTED_VERSION, response_data=b"?")):
        client = _forward(controller, "refused")
        controller.take(EnvelopeRequest).respond(refusal)
        client.expect_waiting("a request that the controller did not take")
        sandbox.require(not client.is_connected, "a client stays connected whose request the controller did not take")

    # Requests beyond those in flight are queued, or tried again. A connection with requests in flight is not idle.
    clients = {}
    for name in ("first", "second", "queued", "crowded-out"):
        clients[name] = _forward(controller, name)
        sandbox.sleep(SOON_MS)
    sandbox.sleep(IDLE_MS + RECONNECT_MS)
    sandbox.expect("the requests in flight", len(controller.waiting(EnvelopeRequest)), IN_FLIGHT_MAX)
    # Only the first failure of a request is logged: here those of "abandoned" and of "crowded-out".
    sandbox.expect(
        "the logged failures", len(controller.node.logged("request to the controller lost")), lost_before + 2
    )
    for name, client in clients.items():
        request = controller.take(EnvelopeRequest, RECONNECT_MS)
        _respond(request, client, name)
    _expect_closed(controller, request, "its last use", IDLE_MS)
    _check_producer_ids(controller)

    # For an automatic topic, the broker leaves to the controller what its own file does not set.
    for partitions, replicas in ((4, None), (None, 2)):
        controller.node.restart(settings={"num.partitions": partitions, "default.replication.factor": replicas})
        controller.client.send(filled(MetadataRequest, 12, name="automatic"))
        request = controller.take(CreateTopicsRequest)
        (topic,) = request.body.topics
        sandbox.expect(
            "the shape of an automatic topic",
            (topic.num_partitions, topic.replication_factor),
            (partitions or USE_DEFAULT, replicas or USE_DEFAULT),
        )
        request.disconnect()
        expect_error(
            sandbox, "a topic that was not created", controller.client.receive(), ErrorCode.LEADER_NOT_AVAILABLE
        )


def _envelope(body: Any, **changes: Any) -> EnvelopeRequest:
    api = NAMES[type(body).__name__.removesuffix("Request")]
    fields: dict[str, Any] = {
        "request_data": payload(encode_request(api.key, api.highest, 1, "client", body)),
        "request_principal": encode_versioned(DefaultPrincipalData(type="User", name="ANONYMOUS"), 0),
        "client_host_address": bytes(4),
    }
    return EnvelopeRequest(**fields | changes)


def _standby_controller_defers(sandbox: Sandbox) -> None:
    """A controller that is not active refuses envelopes, so that their brokers try again, and names what is wrong with
    an invalid one (KIP-590). It registers with the active controller, and halts if that will never accept it."""
    leader, other_voter = 0, 2
    cluster = ScriptedQuorum(sandbox, (leader, other_voter))
    creation = assigned_topic("orders", ANY_ASSIGNMENT)
    # A client's address has 4 or 16 bytes, and only a request that brokers forward may be in an envelope.
    for envelope, error in (
        (_envelope(creation), ErrorCode.NOT_CONTROLLER),
        (_envelope(ListPartitionReassignmentsRequest(), client_host_address=bytes(16)), ErrorCode.NOT_CONTROLLER),
        (_envelope(creation, request_principal=None), ErrorCode.PRINCIPAL_DESERIALIZATION_FAILURE),
        (_envelope(creation, client_host_address=bytes(5)), ErrorCode.INVALID_REQUEST),
        (_envelope(creation, request_data=b"?"), ErrorCode.UNSUPPORTED_VERSION),
        (_envelope(brokers.BrokerHeartbeatRequest()), ErrorCode.INVALID_REQUEST),
        (_envelope(InitProducerIdRequest()), ErrorCode.INVALID_REQUEST),
    ):
        cluster.caller.expect(envelope, error)
    # The standby registers again in a new epoch, and after a failure tries again until it is refused for good.
    active = cluster.peers[leader]
    kind = brokers.ControllerRegistrationRequest
    del active.handlers[kind]
    cluster.announce(leader, epoch=1)
    active.take(kind, SOON_MS)
    cluster.announce(leader, epoch=2)  # A new term ends the request that waits, although the address is the same.
    active.take(kind, SOON_MS).disconnect()
    for error in (ErrorCode.NOT_CONTROLLER, ErrorCode.UNSUPPORTED_VERSION):
        active.expect_none(kind, CONTROLLER_RETRY_MS - SOON_MS)
        active.take(kind, 2 * SOON_MS).respond(brokers.ControllerRegistrationResponse(error_code=error))
    cluster.node.may_halt = True
    sandbox.eventually("the controller has halted", lambda: "UNSUPPORTED_VERSION" in (cluster.node.host.halted or ""))


def _requests_wait_for_a_controller(sandbox: Sandbox) -> None:
    """While no controller is active, a request waits for one, but at most a minute."""
    controller = ScriptedController(sandbox, {}, {"parked_requests": WAITING_MAX})
    del controller.handlers[FetchRequest]
    # The controller reports a later epoch that has no leader yet.
    controller.commit(records.NoOpRecord())
    controller.take(FetchRequest).respond(
        fetch_response(NO_LEADER, QUORUM_EPOCH + 1, error_code=ErrorCode.FENCED_LEADER_EPOCH)
    )
    search = controller.take(FetchRequest)
    sent_ms = sandbox.now_ms
    expect_error(
        sandbox,
        "a request without a controller",
        _forward(controller, "late").receive(FORWARD_MS + 1000),
        ErrorCode.NOT_CONTROLLER,
    )
    expect_delay(sandbox, "the response without a controller", sent_ms, FORWARD_MS)
    # When `WAITING_MAX` requests wait, a further one fails at once.
    patient, departing = _forward(controller, "patient"), _forward(controller, "departing")
    departing.expect_waiting("a request without a controller")
    expect_error(
        sandbox, "a request that cannot wait", _forward(controller, "excess").receive(SOON_MS), ErrorCode.NOT_CONTROLLER
    )
    # A new controller gets only the requests whose clients are still there.
    departing.close()
    sandbox.sleep(SOON_MS)
    search.respond(fetch_response(CONTROLLER, QUORUM_EPOCH + 1))
    _respond(controller.take(EnvelopeRequest, SOON_MS), patient, "patient")
    controller.expect_none(EnvelopeRequest)


def _broker_advises_on_its_file(sandbox: Sandbox) -> None:
    """A broker warns once of a setting that only controllers read, of a cluster that is less safe than its file, and of
    an internal topic with too few replicas. It requests three replicas for such a topic if there are three brokers."""
    settings = {
        "offsets.topic.replication.factor": None,
        "leader.imbalance.check.interval.seconds": None,
        "delete.topic.enable": "false",
        "auto.leader.rebalance.enable": "true",
        "min.insync.replicas": 2,
    }
    controller = ScriptedController(sandbox, settings)

    def expect_warnings(beginning: str, field: str, *promised: object) -> None:
        sandbox.expect(
            f"the lines {beginning!r}", tuple(line[field] for line in controller.node.logged(beginning)), promised
        )

    def expect_creation(factor: int) -> None:
        controller.client.send(FindCoordinatorRequest(key_type=TRANSACTION_KEY_TYPE, coordinator_keys=("any",)))
        request = controller.take(CreateTopicsRequest)
        (topic,) = request.body.topics
        min_isr = next(config.value for config in topic.configs if config.name == "min.insync.replicas")
        sandbox.expect(
            "the replicas and minimum ISR of an internal topic", (topic.replication_factor, min_isr), (factor, "2")
        )
        request.respond(
            filled(CreateTopicsResponse, request.version, name=topic.name, error_code=ErrorCode.NOT_CONTROLLER)
        )
        controller.client.receive()

    # The first of these values is that of the broker's file, and the other two are weaker.
    for name, value in (("min.insync.replicas", "2"), ("min.insync.replicas", "1"), ("durability", "replicated")):
        controller.commit(records.ConfigRecord(resource_type=BROKER_RESOURCE, name=name, value=value))
    expect_creation(INTERNAL_REPLICAS)
    # One partition of this internal topic has one replica, and the other has two.
    partitions = [
        records.PartitionRecord(
            topic_id=TOPIC_ID, partition_id=index, replicas=replicas, isr=(FIRST_BROKER,), leader=FIRST_BROKER
        )
        for index, replicas in enumerate(((FIRST_BROKER,), BROKERS))
    ]
    controller.commit(records.TopicRecord(name="__consumer_offsets", topic_id=TOPIC_ID), *partitions)
    # With only two brokers left, the controller chooses the number of replicas, and the warning wants only two.
    controller.commit(records.UnregisterBrokerRecord(broker_id=SECOND_BROKER, broker_epoch=BROKER_EPOCH))
    expect_creation(USE_DEFAULT)
    controller.commit(partition_change(replicas=BROKERS))
    expect_warnings("a setting has no effect on a node", "name", "delete.topic.enable")
    expect_warnings("the cluster has a weaker value", "in_force", "1", "replicated")
    expect_warnings("an internal topic has too few replicas", "wanted", INTERNAL_REPLICAS, INTERNAL_REPLICAS - 1)


def active_controller_is_reached(sandbox: Sandbox) -> None:
    """The requests of brokers and of standby controllers end at the active controller."""
    in_turn(
        sandbox,
        _requests_reach_the_controller,
        _standby_controller_defers,
        _requests_wait_for_a_controller,
        _broker_advises_on_its_file,
    )
