"""The workload `emulation` runs every node with `emulate.kafka`, as the brokers of tests run.

The rules that Kafka does not keep are waived in such a plan, and in no other: see `Plan.emulates_kafka`.
"""

from random import Random

from odradek.core.config.emulation import EMULATE_KAFKA
from odradek.sim.plans.plan import Plan, configured


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the setting to every process."""
    return configured(plan, {EMULATE_KAFKA.name: "true"}, {})
