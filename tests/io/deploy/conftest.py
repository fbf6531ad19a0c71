"""Fixtures that run the image's command below a temporary root."""

import os
import subprocess
from contextlib import ExitStack

import pytest

from odradek.io import deploy
from odradek.io.deploy import image
from odradek.io.testing import held_port


@pytest.fixture
def stack():
    with ExitStack() as opened:
        yield opened


@pytest.fixture
def address(stack):
    return lambda: f"127.0.0.1:{stack.enter_context(held_port()).getsockname()[1]}"


@pytest.fixture
def container(stack, capfdbinary):
    def start(root, given, command=deploy.COMMAND, *arguments):
        assert image.install(root) == 0
        capfdbinary.readouterr()
        outer = {name: value for name, value in os.environ.items() if not name.startswith(("KAFKA_", "ODRADEK_"))}
        outer["ODRADEK_ERROR_LOG"] = os.environ["ODRADEK_ERROR_LOG"]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        process = stack.enter_context(subprocess.Popen([root / command, *arguments], env=outer | given, **pipes))
        stack.callback(process.kill)
        return process

    return start
