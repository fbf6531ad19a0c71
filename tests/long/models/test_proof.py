"""The proof does not depend on luck: it succeeds with further seeds of z3."""

import pytest

from tests.specs import test_proof as proof


@pytest.mark.parametrize("seed", range(1, 8))
def test_every_candidate_has_every_committed_record(seed):
    proof.test_every_candidate_has_every_committed_record(seed)
