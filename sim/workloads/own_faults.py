"""The workloads whose faults no other workload may add to or put off."""

from typing import Final

from odradek.sim.workloads import backlog, bad_machine, network_day, ordinary_day

OWN_FAULTS: Final = frozenset({backlog.NAME, bad_machine.NAME, network_day.NAME, ordinary_day.NAME})
"""The workloads that decide every fault of their runs, or that time the background work of undisturbed nodes."""
