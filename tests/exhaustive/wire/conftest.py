"""The versions of all messages, and their specimens, as in `core/wire/`."""

from tests.core.wire.conftest import pytest_generate_tests, specimen

__all__ = ["pytest_generate_tests", "specimen"]
