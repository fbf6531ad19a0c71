"""Which values wait for feature level 3.  `tests/released` gives all others to a node of level 2."""

import pytest

from odradek.core.config.released import level_needed
from odradek.core.config.topic import ACCEPTED


@pytest.mark.parametrize(
    ("name", "old", "new"),
    [
        ("cleanup.policy", "compact, delete", "delete,delete"),
        ("leader.replication.throttled.replicas", "", "0:1,"),
        ("preallocate", "false", " TRUE"),
        ("retention.bytes", "-1", "-2"),
        ("retention.ms", "+007", "0" * 20),
        ("min.cleanable.dirty.ratio", "5e-1", "0.5d"),
    ],
)
def test_a_value_is_new_if_the_last_release_refused_it(name, old, new):
    assert level_needed(ACCEPTED[name], old) < level_needed(ACCEPTED[name], new) == 3


def test_every_value_of_a_new_setting_is_new():
    assert level_needed(ACCEPTED["errors.deadletterqueue.group.enable"], "false") == 3
