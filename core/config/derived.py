"""The defaults of `default.replication.factor` and `min.insync.replicas`, which follow from the size of the cluster.

With them, three machines keep every acknowledged record through the loss of one, and fewer machines still work.
"""

from typing import Final

FACTOR: Final = "default.replication.factor"
MIN_ISR: Final = "min.insync.replicas"

SAFE_FACTOR: Final = 3
SAFE_MIN_ISR: Final = 2


def derived_factor(machines: int, voters: int, offsets_factor: int) -> int:
    """Return the replication factor of a topic for which nobody has chosen one. `machines` counts those with a
    registered broker, and `offsets_factor` is `offsets.topic.replication.factor`.

    While a cluster forms, only its voters show how large it will be, and a topic would keep too few replicas for good.
    But dedicated controllers may serve fewer brokers, which the operator then has to state for the offsets anyway.
    """
    return min(SAFE_FACTOR, max(1, machines, min(voters, offsets_factor)))


def min_isr_in_force(chosen: int | None, factor: int) -> int:
    """Return the `min.insync.replicas` of a partition. `chosen` is the value of its topic or cluster, if there is one.

    Two replicas get no minimum of 2, because every restart would stop their writes. `factor` must not count replicas
    that are being added, or a growing partition would refuse writes until they have copied it.
    """
    if chosen is not None:
        return chosen
    return SAFE_MIN_ISR if factor >= SAFE_FACTOR else 1
