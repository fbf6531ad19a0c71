"""The modules Journal and Eras: every configuration, to its end or to the violation that it expects."""

from pathlib import Path

import pytest

from odradek import specs
from odradek.specs.checker import bfs
from odradek.specs.checker.spec import Spec
from tests.specs.searches import configs_of, module_of

HOME = Path(specs.__path__[0])


@pytest.mark.parametrize("config", configs_of("Journal", "Eras"))
def test_a_configuration_holds_or_breaks_as_it_says(config):
    spec = Spec.load(module_of(config), HOME / f"{config}.cfg")

    result = bfs.check(spec, None)

    if spec.config.expect is None:
        assert (result.found, result.complete) == (None, True)
    else:
        assert result.found.what == spec.config.expect
