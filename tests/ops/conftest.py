"""The fixtures of the command line, for tests that are too heavy to run twice, as those in `tests/io` do."""

import runpy
import sys
from pathlib import Path
from uuid import uuid4

import pytest

from odradek.io.client import Client

TESTS = Path(__file__).parents[1]
sys.path.append(str(TESTS / "metrics"))

_SHARED = runpy.run_path(str(TESTS / "io" / "cli" / "conftest.py"))
globals().update({name: _SHARED[name] for name in ("odradek", "cli_broker", "at_broker", "spawned")})


@pytest.fixture
def name():
    """A name for a topic or a group that no other test uses."""
    return f"n{uuid4().hex[:10]}"


@pytest.fixture
def client(at_broker):
    with Client(at_broker.bootstrap_servers) as connected:
        yield connected
