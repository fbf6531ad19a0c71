"""The settings of totals."""

import pytest

from odradek.core.config.setting import Setting
from odradek.core.config.totals import TOTALS
from odradek.core.config.values import parse_broker
from odradek.core.kernel.machine_settings import bounded_by
from odradek.core.limits import SETTINGS, Limits


@pytest.mark.parametrize("row", TOTALS, ids=lambda row: row.name)
def test_a_total_has_the_default_of_its_limit_and_can_be_raised_and_lowered(row: Setting) -> None:
    default = getattr(Limits(), SETTINGS[row.name])
    assert row.default == str(default)
    for value in (1, 10 * default):
        assert getattr(bounded_by(Limits(), parse_broker({row.name: str(value)})), SETTINGS[row.name]) == value
