"""These are further verdicts on services that take requests.  The main ones are in tests/sim/testing/verdict."""

from itertools import product

import pytest

from tests.sim.testing.verdict.test_fronts import KINDS, QUICK, check_verdict

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize(("kind", "has_bug"), [case for case in product(KINDS, (False, True)) if case not in QUICK])
def test_the_verdict_is_right(kind, has_bug, tmp_path, capsys):
    check_verdict(kind, has_bug, tmp_path, capsys)
