"""Real brokers for tests, with the verbs that a test needs. `README.md` in this folder describes the parts."""

from odradek.io.base.launcher import freeze_support
from odradek.io.broker.startup.process import SERVE
from odradek.io.testing.brokers import Broker, BrokerFailed, Cluster, SettingWarning, held_port, warm_up

__all__ = ["SERVE", "Broker", "BrokerFailed", "Cluster", "SettingWarning", "freeze_support", "held_port", "warm_up"]
