"""No accepted number stops the node.  `security/test_settings.py` has the lowest and highest, and all other values."""

import pytest

from odradek.core.config.broker import BROKER
from odradek.core.config.topic import TOPIC
from tests.security.test_settings import middle_numbers, try_values_of_a_broker, try_values_of_a_topic


@pytest.mark.parametrize("setting", sorted(TOPIC))
def test_no_number_in_a_topics_setting_stops_the_node(setting):
    try_values_of_a_topic(setting, middle_numbers)


@pytest.mark.parametrize("setting", sorted(BROKER))
def test_no_number_in_a_brokers_setting_stops_the_node(setting):
    try_values_of_a_broker(setting, middle_numbers)
