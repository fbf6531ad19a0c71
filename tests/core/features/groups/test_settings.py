from types import SimpleNamespace

import pytest

from odradek.core.config.groups import GROUP, bound_of
from odradek.core.config.values import BrokerConfig
from odradek.core.features.groups.context import settings
from odradek.core.features.groups.context.settings import EpochSettings, GroupSetting

DECLARED = [
    setting
    for value in vars(settings).values()
    for setting in (value if isinstance(value, EpochSettings) else (value,))
    if isinstance(setting, GroupSetting)
]
NAMES = SimpleNamespace(**{name: name.replace("_", ".") for name in BrokerConfig._fields})
"""A broker's configuration in which the value of each setting is its name."""


@pytest.mark.parametrize("setting", DECLARED, ids=lambda setting: setting.name)
def test_a_setting_of_a_group_reads_the_settings_of_the_broker_that_have_its_name(setting):
    assert setting.name in GROUP
    assert setting.default(NAMES) == f"group.{setting.name}"
    for which, read in (("min", setting.minimum), ("max", setting.maximum)):
        bound = bound_of(setting.name, which)
        assert (read and read(NAMES)) == (bound if bound in vars(NAMES).values() else None)
