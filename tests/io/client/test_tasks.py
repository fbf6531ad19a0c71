"""Tasks share the round trips of their requests, and keep their errors and deadlines to themselves."""

import signal
import socket
import threading
from contextlib import contextmanager, suppress

import pytest

from odradek.core.wire.frames import encode_response
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse
from odradek.io.client import Client, tasks
from odradek.io.client.errors import ClientError, TimedOut, Unreachable
from odradek.io.client.link import Address, Link
from odradek.io.client.retries import Deadline
from odradek.io.client.tasks import await_earlier_tasks, both, first_success, shared_property, sleep, together
from tests.io.client.test_link import ranges

REQUEST = MetadataRequest(topics=None)


@contextmanager
def gathering_peer(count, responses=None, padding=0):
    """A broker for one connection. It reads `count` requests before it sends `responses` (all) of the responses, in
    which `controller_id` counts the requests. Then it closes the connection, or goes on if it has sent all."""

    def serve():
        with suppress(OSError), listener.accept()[0] as connection, connection.makefile("rb") as stream:

            def correlation_id():
                if not (size := stream.read(4)):
                    raise ConnectionError
                return int.from_bytes(stream.read(int.from_bytes(size))[4:8])

            connection.sendall(b"".join(encode_response(18, 4, correlation_id(), ranges((3, 0, 5)))))
            while True:
                for number, request in enumerate([correlation_id() for _ in range(count)][:responses]):
                    response = MetadataResponse(controller_id=number, cluster_id="c" * padding)
                    connection.sendall(b"".join(encode_response(3, 5, request, response)))
                if responses is not None:
                    return

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        threading.Thread(target=serve, daemon=True).start()
        yield Address(*listener.getsockname())


def test_all_tasks_send_their_requests_on_one_connection_before_any_response():
    with gathering_peer(200) as address, Client(str(address), deadline_s=60) as client:
        results = together(range(200), lambda _: client.at(address).ask(REQUEST).controller_id)

    assert results == {number: number for number in range(200)}


def test_responses_can_be_received_in_any_order():
    with gathering_peer(3) as address, Client(str(address)) as client:
        link = client.any()
        tickets = [link.send(REQUEST) for _ in range(3)]
        assert [link.receive(ticket).controller_id for ticket in reversed(tickets)] == [2, 1, 0]


def test_a_broken_connection_keeps_the_responses_that_arrived_and_makes_the_rest_uncertain():
    with gathering_peer(5, responses=2) as address, Client(str(address), deadline_s=60) as client:
        results = together(range(5), lambda _: client.at(address).ask(REQUEST).controller_id)

    assert results.succeeded == {0: 0, 1: 1}
    assert [(type(error), error.uncertain) for error in results.errors.values()] == [(Unreachable, True)] * 3


def test_a_silent_broker_does_not_hold_up_the_tasks_of_another():
    with gathering_peer(2) as silent, gathering_peer(1) as quick, Client(str(quick), deadline_s=60) as client:

        def finish_first_and_then_release():
            for _ in range(5):
                client.at(quick).ask(REQUEST)
            return client.at(silent).ask(REQUEST).controller_id

        assert both(lambda: client.at(silent).ask(REQUEST).controller_id, finish_first_and_then_release) == (0, 1)


def test_a_late_response_ends_the_wait_of_a_task():
    with gathering_peer(3) as address, Client(str(address)) as client:
        results = together((0.05, 60), lambda seconds: client.at(address).ask(REQUEST, timeout_s=seconds))

    assert [str(error) for error in results.values()] == [f"no response to Metadata from {address} in time"] * 2


def test_large_requests_with_large_responses_do_not_block_each_other():
    request = MetadataRequest(topics=(MetadataRequestTopic(name="t" * 30_000),))
    with gathering_peer(1, padding=30_000) as address:
        link = Link(address, "me")
        tickets = [link.send(request) for _ in range(1000)]
        assert all(link.receive(ticket).cluster_id for ticket in tickets)
        link.close()


def test_an_error_stays_with_its_item():
    def act(number):
        sleep(0)
        if number == 1:
            raise ClientError("bad")
        return number

    results = together(range(3), act)

    assert (results.succeeded, list(results.errors)) == ({0: 0, 2: 2}, [1])


@pytest.mark.parametrize("interrupts", [False, True])
def test_a_bug_or_an_interrupt_ends_all_tasks_before_it_is_raised(interrupts):
    ended = []

    def act(number):
        try:
            if number == 2 and interrupts:
                signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
            elif number == 2:
                raise LookupError
            sleep(60)
        finally:
            ended.append(number)

    with pytest.raises(KeyboardInterrupt if interrupts else LookupError):
        together(range(9), act, at_once=3)

    assert sorted(ended) == [0, 1, 2]


@pytest.mark.parametrize("workers_max", [3, 8])
def test_nested_calls_end_although_no_worker_is_left(monkeypatch, workers_max):
    monkeypatch.setattr(tasks, "WORKERS_MAX", workers_max)

    def inner(number):
        sleep(0)
        return number

    assert together(range(5), lambda _: sum(together(range(5), inner).values())) == dict.fromkeys(range(5), 10)


def test_the_first_success_ends_only_the_tasks_of_its_own_call():
    def act(seconds):
        sleep(seconds)
        if not seconds:
            raise ClientError("bad")
        return "done"

    raced, beside = both(lambda: first_success((0, 0.01, 3600), act), lambda: act(0.02))

    assert (raced, beside) == ({0.01: "done"}, "done")
    assert list(first_success((0, 0.0), act).errors) == [0]


def test_a_shorter_deadline_of_one_task_does_not_hold_for_the_others():
    deadline = Deadline(3600)

    def hurried():
        with deadline.within(60):
            sleep(0)
            return both(lambda: deadline.left_s, lambda: deadline.left_s)

    nested, beside = both(hurried, lambda: deadline.left_s)

    assert max(nested) <= 60 < beside


@pytest.mark.parametrize("has_responded", [True, False])
def test_the_deadline_of_one_task_closes_the_connection_only_if_the_broker_is_silent(has_responded):
    with gathering_peer(3) as address, Client(str(address), deadline_s=60) as client:
        link = client.any()
        earlier = [link.send(REQUEST) for _ in range(3 if has_responded else 0)]

        def hurried():
            with client.deadline.within(2 if has_responded else 0.05), pytest.raises(TimedOut):
                link.ask(REQUEST)
            return link.ask(REQUEST).controller_id

        results = together((hurried, lambda: link.ask(REQUEST).controller_id), lambda act: act())

        assert [link.receive(ticket).controller_id for ticket in earlier] == [0, 1, 2][: len(earlier)]
    assert list(results.succeeded.values()) == ([2, 1] if has_responded else [])


def test_tasks_that_end_in_reverse_can_print_in_order():
    printed = []

    def act(number):
        sleep(0.01 * (3 - number))
        await_earlier_tasks()
        printed.append(number)

    together(range(4), act)

    assert printed == [0, 1, 2, 3]


def test_a_shared_property_is_computed_once():
    class Cluster:
        readings = 0

        @shared_property
        def brokers(self):
            self.readings += 1
            sleep(0)
            return 3

    cluster = Cluster()

    assert (set(together(range(9), lambda _: cluster.brokers).values()), cluster.readings) == ({3}, 1)
