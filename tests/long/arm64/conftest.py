"""Each test gets an Arm64 guest of its own."""

import pytest

from tests.long.arm64.guest import Guest


@pytest.fixture
def guest(tmp_path):
    return Guest(tmp_path)
