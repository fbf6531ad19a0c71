"""The fixture that runs a command inside the process of the test."""

from tests.io.conftest import odradek

__all__ = ["odradek"]
