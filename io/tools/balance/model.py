"""This module defines the input and the output of the planner: brokers, partitions, goals, and a plan."""

from typing import NamedTuple

REMOVAL, RACKS = "removal", "racks"
LOADS = ("capacity", "leaders", "bytes in", "bytes out", "disk", "replicas")
"""The names of the goals that keep the total load of each broker within bounds."""

CAPACITY, LEADERS, BYTES_IN, BYTES_OUT, DISK, REPLICAS = range(len(LOADS))

Weights = tuple[int, ...]
"""An amount of load for each goal, in the order of `LOADS`."""


class Impossible(Exception):
    """There is no plan; the text says why and what to do."""


class Site(NamedTuple):
    """A `Site` describes a live broker for the rebalance planner: where it is, and how much disk space it has."""

    id: int
    rack: str | None = None
    disk: int = 0
    """The size of its file systems in bytes; 0 if unknown."""
    room: int | None = None
    """The bytes that its logs could take on its disks, including what they take now; None if unknown."""
    machine: str | None = None
    """The host on which the broker runs, from its setting `broker.machine`, or None. The planner never puts two
    replicas of a partition on brokers of the same host."""


class Load(NamedTuple):
    """The replicas, size and traffic of one partition. The first replica is the preferred leader. Rates are in bytes
    per second, and count the traffic from and to clients."""

    topic: str
    partition: int
    replicas: tuple[int, ...]
    size: int = 0
    bytes_in: int = 0
    bytes_out: int = 0


class Wishes(NamedTuple):
    """The user's options for a plan."""

    add: tuple[int, ...] = ()
    """The ids of the brokers that are to be filled. If this is not empty, the plan copies replicas only to these
    brokers."""
    remove: tuple[int, ...] = ()
    """The brokers to be emptied. Without `add`, replicas are copied only from these brokers."""
    tolerance: int = 10
    """By how many percent a broker's load may differ from its fair share before the planner tries to correct it."""
    disk_percent: int = 80
    """The percentage of a broker's disk that may be in use."""


class Change(NamedTuple):
    """New replicas for a partition, and the reasons."""

    load: Load
    replicas: tuple[int, ...]
    why: tuple[str, ...]

    @property
    def adding(self) -> list[int]:
        return [node for node in self.replicas if node not in self.load.replicas]

    @property
    def copied(self) -> int:
        """The bytes that this change copies."""
        return self.load.size * len(self.adding)


class Standing(NamedTuple):
    """How well an assignment of replicas meets the goals."""

    misses: dict[str, int]
    """For each of the planner's goals, by name, how far the assignment is from meeting it. The unit depends on the
    goal, such as bytes or replicas."""
    loads: dict[int, Weights]
    """The loads of each broker."""


class Plan(NamedTuple):
    """The changes in the order of their urgency, and how well the goals are met before and after them."""

    changes: tuple[Change, ...]
    before: Standing
    after: Standing
