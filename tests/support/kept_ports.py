"""A pytest plugin that keeps the port of a stopped `Broker` reserved until the broker is closed.

A broker starts again on its old port.  While it is down, the system could give that port to a server of another worker,
and the start would fail.  The reservation is that of `held_port` on Linux: a socket that is bound and never listens.
So clients are refused as before, and the broker can listen on the port again.
"""

import socket
import sys
from contextlib import suppress
from functools import wraps
from weakref import WeakKeyDictionary

import pytest

from odradek.io.testing import Broker


def pytest_configure(config: pytest.Config) -> None:
    if sys.platform != "linux":
        return
    reservations: WeakKeyDictionary[Broker, socket.socket] = WeakKeyDictionary()
    wait_for_exit = Broker._wait_for_exit
    close = Broker.close

    def wait_and_reserve(broker: Broker) -> int:
        exit_code = wait_for_exit(broker)
        if broker.port and broker not in reservations:
            reservation = reservations[broker] = socket.socket()
            reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            with suppress(OSError):  # The broker may have ended because its port is in use.
                reservation.bind((broker.host, broker.port))
        return exit_code

    @wraps(close)
    def close_and_release(broker: Broker) -> None:
        close(broker)
        if broker in reservations:
            reservations.pop(broker).close()

    patch = pytest.MonkeyPatch()
    patch.setattr(Broker, "_wait_for_exit", wait_and_reserve)
    patch.setattr(Broker, "close", close_and_release)
    config.add_cleanup(patch.undo)
