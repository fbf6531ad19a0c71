"""The bench of erasures still runs."""

from tests.bench.erasure import measure


def test_each_command_finds_the_key():
    assert len(list(measure(10_000_000, nodes=1))) == 3
