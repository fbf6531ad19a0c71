"""Patches of the whole process that the threads of earlier tests do not notice.

A registry or a console that was closed may still be finishing a request or a series of retries in one of its threads.
If such a thread called a patched function, a test would count that call as its own.
"""

import threading
from collections.abc import Callable, Collection

import pytest


def patch_for_own_threads(
    monkeypatch: pytest.MonkeyPatch,
    owner: object,
    name: str,
    replacement: Callable[..., object],
    *,
    also: Collection[threading.Thread] = (),
) -> None:
    """Replace a function of a module or class for the calling thread, for the threads that start from now on, and
    `also` for these."""
    original = getattr(owner, name)
    bystanders = set(threading.enumerate()) - {threading.current_thread(), *also}

    def dispatch(*arguments: object, **keywords: object) -> object:
        function = original if threading.current_thread() in bystanders else replacement
        return function(*arguments, **keywords)

    monkeypatch.setattr(owner, name, dispatch)


def count_calls(monkeypatch, owner, name):
    """Return a list that gets the result of each call of a method."""
    calls, original = [], getattr(owner, name)

    def counting(*arguments):
        calls.append(original(*arguments))
        return calls[-1]

    monkeypatch.setattr(owner, name, counting)
    return calls
