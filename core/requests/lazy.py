"""Handlers whose modules are imported with their first request: a node that gets none starts faster.

Knows: names of modules and functions.  Does not know: what a handler does.
"""

from functools import cache
from importlib import import_module

from odradek.core.broker import Broker, Handler
from odradek.core.connections.session import Call
from odradek.core.machine import Out
from odradek.core.types import Now

_module = cache(import_module)


def lazily(module: str, function: str) -> Handler:
    """The handler of this name in a module of `requests`."""
    name = f"{__package__}.{module}"

    def handler(broker: Broker, call: Call, now: Now, out: Out) -> None:
        getattr(_module(name), function)(broker, call, now, out)

    return handler
