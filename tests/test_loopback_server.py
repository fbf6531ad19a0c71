"""Which exceptions of its handlers `support/loopback_server.py` prints to standard error."""

import socket
import threading
from contextlib import contextmanager
from queue import Queue
from socketserver import BaseRequestHandler

from tests.support.loopback_server import LoopbackServer
from tests.support.waiting import BOUND_S


@contextmanager
def server_with_waiting_handler():
    """Run a server with one connection. Yield a function that makes its handler raise an exception, and then waits
    until the handler's thread has ended."""
    threads = Queue()
    exceptions = Queue()

    class Handler(BaseRequestHandler):
        def handle(self):
            threads.put(threading.current_thread())
            raise exceptions.get(timeout=BOUND_S)

    def raise_in_handler(exception):
        exceptions.put(exception)
        thread.join(BOUND_S)
        assert not thread.is_alive()

    with LoopbackServer(Handler) as server, socket.create_connection(server.server_address, BOUND_S):
        thread = threads.get(timeout=BOUND_S)
        yield raise_in_handler


def test_a_bug_of_a_handler_is_printed(capsys):
    with server_with_waiting_handler() as raise_in_handler:
        raise_in_handler(KeyError("planted"))

    assert "KeyError: 'planted'" in capsys.readouterr().err


def test_a_broken_connection_is_not_printed(capsys):
    with server_with_waiting_handler() as raise_in_handler:
        raise_in_handler(BrokenPipeError())

    assert capsys.readouterr().err == ""


def test_a_handler_that_outlives_its_server_prints_nothing(capsys):
    with server_with_waiting_handler() as raise_in_handler:
        pass
    raise_in_handler(KeyError("planted"))

    assert capsys.readouterr().err == ""
