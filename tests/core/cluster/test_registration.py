"""A broker registers, sends heartbeats and leaves, whatever the controller answers, or if it does not."""

from typing import Any

import pytest

from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.cluster.links import RequestFailure
from odradek.core.cluster.registration import (
    NO_CONTROLLER_MS,
    RETRY_MS,
    BrokerRegistration,
    RegistrationState,
    registration_request,
)
from odradek.core.controller.brokers.brokers import FATAL_REGISTRATION_ERRORS
from odradek.core.errors import ErrorCode
from odradek.core.types import MS, Now
from odradek.core.wire.brokers import (
    BrokerHeartbeatRequest,
    BrokerHeartbeatResponse,
    BrokerRegistrationRequest,
    BrokerRegistrationResponse,
)
from tests.support.lab import Lab

DIRECTORY = b"a directory's id"
HEARTBEAT_MS = 2_000


class Desk:
    """The controller's side: what a broker asked, and what its node was told.  The controller is another node."""

    def __init__(self, **config: str) -> None:
        self.lab = Lab(config={name.replace("_", "."): value for name, value in config.items()}).boot()
        self.broker = self.lab.node.broker
        self.broker.timers = Timers()
        self.broker.controllers = self  # type: ignore[assignment]
        self.broker.metadata.controller = None
        self.now = Now(0, 0)
        self.out = Out()
        self.asked: list[Any] = []
        self.told: list[str] = []
        request = registration_request(self.broker, DIRECTORY, True, self.broker.rng)
        self.membership = BrokerRegistration(self.broker, request, self)

    def send_request(self, body: Any, timeout_ms: int, requester: Any, now: Now, out: Out) -> None:
        assert requester is self.membership
        self.asked.append(body)

    def takes(self) -> Any:
        """The only request that waits for its answer."""
        (body,) = self.asked
        self.asked.clear()
        return body

    def says(self, body: Any) -> None:
        self.membership.on_response(body, self.now, self.out)

    def heartbeat(self, **answer: bool) -> Any:
        """Take the heartbeat that was sent, and answer it."""
        body = self.takes()
        assert isinstance(body, BrokerHeartbeatRequest), body
        self.says(BrokerHeartbeatResponse(**{"is_fenced": False, "should_shut_down": False} | answer))
        return body

    def registers(self, epoch: int = 5) -> Any:
        body = self.takes()
        assert isinstance(body, BrokerRegistrationRequest), body
        self.says(BrokerRegistrationResponse(broker_epoch=epoch))
        return body

    def waits(self, ms: int) -> None:
        """Let time pass up to an instant at which something is due."""
        self.now = Now(self.now.mono + ms * MS, 0)
        while (due := self.broker.timers.pop_due(self.now.mono)) is not None:
            due.expire(self.now, self.out)  # type: ignore[attr-defined]

    def joined(self, now: Now, out: Out) -> None:
        self.told.append("joined")

    def left(self, now: Now, out: Out) -> None:
        self.told.append("left")

    def refused(self, why: str, out: Out) -> None:
        self.told.append(why)


@pytest.fixture
def desk() -> Desk:
    desk = Desk()
    desk.membership.send_now(desk.now, desk.out)
    return desk


@pytest.fixture
def joined(desk: Desk) -> Desk:
    desk.registers()
    desk.waits(RETRY_MS)
    desk.heartbeat()
    return desk


# Registering ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("caught_up", "fenced"), [(True, False), (False, False), (True, True)])
def test_it_relies_on_its_session_only_if_it_is_caught_up_and_not_fenced(
    joined: Desk, caught_up: bool, fenced: bool
) -> None:
    joined.waits(HEARTBEAT_MS)
    joined.heartbeat(is_caught_up=caught_up, is_fenced=fenced)

    assert joined.membership.in_session(joined.now.mono, joined.now) == (caught_up and not fenced)


def test_a_heartbeat_proves_nothing_about_a_later_time(joined: Desk) -> None:
    """The controller fences a broker before its session ends when their connection is lost."""
    joined.waits(HEARTBEAT_MS)
    joined.waits(1)
    joined.heartbeat(is_caught_up=True)

    assert not joined.membership.in_session(joined.now.mono, joined.now)


def test_one_question_is_under_way_at_a_time(desk: Desk) -> None:
    desk.membership.send_now(desk.now, desk.out)
    desk.registers()


def test_it_registers_with_a_new_controller_at_once(joined: Desk) -> None:
    joined.membership.send_now(joined.now, joined.out)
    joined.heartbeat()


def test_the_controller_of_the_same_process_needs_no_heartbeats(desk: Desk) -> None:
    desk.broker.metadata.controller = desk.broker.metadata.read_only_controller
    desk.registers()
    desk.waits(RETRY_MS)
    desk.heartbeat()
    desk.waits(10 * HEARTBEAT_MS)
    assert (desk.told, desk.asked) == (["joined"], [])


@pytest.mark.parametrize("code", [ErrorCode.STALE_BROKER_EPOCH, ErrorCode.BROKER_ID_NOT_REGISTERED])
def test_a_broker_that_was_forgotten_registers_anew_at_once(joined: Desk, code: ErrorCode) -> None:
    joined.waits(HEARTBEAT_MS)
    joined.takes()
    joined.says(BrokerHeartbeatResponse(error_code=code))
    joined.registers(epoch=9)
    joined.waits(RETRY_MS)
    assert joined.heartbeat().broker_epoch == 9
    assert joined.told == ["joined", "joined"]


@pytest.mark.parametrize("code", FATAL_REGISTRATION_ERRORS)
def test_a_broker_that_is_refused_for_good_gives_the_reason_and_stops_asking(desk: Desk, code: ErrorCode) -> None:
    desk.takes()
    desk.says(BrokerRegistrationResponse(error_code=code))
    desk.waits(10 * RETRY_MS)
    assert desk.told == [f"the controller refuses this broker ({code.name}): {FATAL_REGISTRATION_ERRORS[code]}"]
    assert desk.asked == []


# What it reports -----------------------------------------------------------------------------------------------------


def test_only_after_a_clean_stop_does_it_claim_that_its_logs_are_complete() -> None:
    broker = Lab().boot().node.broker
    (own,) = broker.metadata.image.brokers[broker.config.node_id].log_dirs
    epochs = [registration_request(broker, own, clean, broker.rng).previous_broker_epoch for clean in (True, False)]
    assert epochs == [broker.epoch, -1]


def test_an_empty_directory_does_not_claim_the_logs_of_the_one_that_it_replaced() -> None:
    """A process was killed there after it had read the metadata, and before it could register."""
    broker = Lab().boot().node.broker
    assert registration_request(broker, b"another id", True, broker.rng).previous_broker_epoch == -1


def test_it_registers_with_the_addresses_that_it_advertises() -> None:
    listeners = "PLAINTEXT://0.0.0.0:1,INSIDE://0.0.0.0:2"
    desk = Desk(
        listeners=listeners,
        advertised_listeners="PLAINTEXT://a:3,INSIDE://b:4",
        listener_security_protocol_map="PLAINTEXT:PLAINTEXT,INSIDE:PLAINTEXT",
    )
    ends = [(listener.name, listener.host, listener.port) for listener in desk.membership.request.listeners]
    assert ends == [("PLAINTEXT", "a", 3), ("INSIDE", "b", 4)]


# Leaving -------------------------------------------------------------------------------------------------------------


def test_it_leaves_when_the_controller_has_given_its_partitions_to_others(joined: Desk) -> None:
    joined.membership.leave(10_000, joined.now, joined.out)
    for _ in range(3):
        assert joined.heartbeat().want_shut_down
        assert joined.told == ["joined"]
        joined.waits(RETRY_MS)
    joined.heartbeat(is_fenced=True, should_shut_down=True)
    assert joined.told == ["joined", "left"]


@pytest.mark.parametrize("broken", [True, False])
def test_without_a_controller_it_stops_soon(joined: Desk, broken: bool) -> None:
    joined.membership.leave(10_000, joined.now, joined.out)
    for _ in range(NO_CONTROLLER_MS // RETRY_MS):
        assert joined.told == ["joined"]
        if broken and joined.asked:
            joined.takes()
            joined.membership.on_no_response(RequestFailure.DISCONNECTED, joined.now, joined.out)
        joined.waits(RETRY_MS)
    assert joined.told == ["joined", "left"]
    assert "stopped without the controller's permission" in [effect.text for effect in joined.out.effects]  # type: ignore[union-attr]


def test_a_broker_that_has_left_ignores_answers_and_sends_nothing(desk: Desk) -> None:
    desk.membership.leave(10_000, desk.now, desk.out)
    desk.registers()
    desk.membership.on_no_response(RequestFailure.TIMED_OUT, desk.now, desk.out)
    desk.membership.send_now(desk.now, desk.out)
    desk.waits(HEARTBEAT_MS)
    assert (desk.told, desk.asked, desk.membership.state) == (["left"], [], RegistrationState.STOPPED)
