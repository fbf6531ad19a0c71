"""This module has the public names with which a program configures a `Node` (see `docs/reference/python.md`).

Odradek's own code imports them from `config/`.
"""

from odradek.core.config.broker import BROKER
from odradek.core.config.setting import ConfigError
from odradek.core.config.topic import TOPIC
from odradek.core.config.values import BrokerConfig, parse_broker

__all__ = ["BROKER", "TOPIC", "BrokerConfig", "ConfigError", "parse_broker"]
