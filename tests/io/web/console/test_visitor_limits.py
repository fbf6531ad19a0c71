"""The clients and the decoders of all visitors stay within their limits, and none passes to another visitor."""

from contextlib import ExitStack
from math import inf

import pytest

from odradek.io.client import Client
from odradek.io.web.console import logins, visitor_pool
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.pool import CLIENTS_MAX
from odradek.io.web.console.visitor_pool import CLIENTS_PER_USER_MAX, VisitorPool
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.decoding import KEPT_STEPS_MAX
from odradek.io.web.visitors import Visitor

UNUSED = "127.0.0.1:1"
"""No test connects."""


def visitor(name):
    return Visitor(name, f"Bearer {name}", [Client(UNUSED, client_id=name)])


def client_of(pool, borrower):
    with pool.borrowed(borrower, inf) as client:
        return client


def test_a_client_serves_one_visitor_until_it_expires_or_is_displaced(monkeypatch):
    pool, first = VisitorPool(Client(UNUSED)), visitor("first")
    kept = client_of(pool, first)
    assert client_of(pool, visitor("second")).client_id == "second"
    assert client_of(pool, first) is kept

    for number in range(CLIENTS_MAX):
        client_of(pool, visitor(f"other-{number}"))
    monkeypatch.setattr(visitor_pool, "TRUST_S", 0)
    expired = client_of(pool, first)

    assert len({kept, expired, client_of(pool, first)}) == 3


def test_a_busy_user_leaves_clients_for_the_others(monkeypatch):
    monkeypatch.setattr(visitor_pool, "WAIT_S", 0)
    pool = VisitorPool(Client(UNUSED))
    with ExitStack() as stack:
        for _ in range(CLIENTS_PER_USER_MAX):
            stack.enter_context(pool.borrowed(visitor("busy"), inf))
        with pytest.raises(Rejected, match="busy"):
            client_of(pool, visitor("busy"))

        for number in range(CLIENTS_MAX - CLIENTS_PER_USER_MAX):
            stack.enter_context(pool.borrowed(visitor(f"other-{number}"), inf))
        with pytest.raises(Rejected, match="busy"):
            client_of(pool, visitor("late"))


def test_the_decoders_of_other_visitors_are_dropped_when_they_keep_too_many_schemas():
    decoders, registry = logins._Decoders(), RegistryClient(UNUSED)
    first, second, third = map(visitor, ("first", "second", "third"))
    oldest, newer = (decoders.of(owner, registry) for owner in (first, second))
    oldest.kept_steps = newer.kept_steps = KEPT_STEPS_MAX

    decoders.of(third, registry)

    assert decoders.of(second, registry) is newer
    assert decoders.of(first, registry) is not oldest
