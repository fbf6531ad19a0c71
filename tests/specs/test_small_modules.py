"""The modules Journal and Eras: every configuration, to its end or to the violation that it expects."""

from pathlib import Path

import pytest

from odradek import specs
from odradek.specs.checker import bfs
from odradek.specs.checker.spec import Spec

HOME = Path(specs.__path__[0])


@pytest.mark.parametrize(
    "config", sorted([*HOME.glob("Journal*.cfg"), *HOME.glob("Eras*.cfg")]), ids=lambda path: path.stem
)
def test_a_configuration_holds_or_breaks_as_it_says(config):
    spec = Spec.load(HOME / f"{config.stem.partition('_')[0]}.tla", config)

    result = bfs.check(spec, None)

    if spec.config.expect is None:
        assert (result.found, result.complete) == (None, True)
    else:
        assert result.found.what == spec.config.expect
