"""This module defines `Feature`, which is all that a package of `features/` declares to the node, and `FeatureKey`.

A feature is a part of the broker that a node may never use, such as tiered storage. The kernel is the part that every
node runs. The hooks that the kernel calls are in `kernel/features.py`.  `Feature` adds what the layers above the
kernel need.  A key is the one way in which any code reaches the state of a feature: `TIERING.of(broker)`.
"""

from typing import TYPE_CHECKING, Protocol

from odradek.core.kernel.broker import Broker
from odradek.core.kernel.features import FeatureHooks, Features
from odradek.core.requests.declaration import Api, Lazy
from odradek.core.wire.keys import ApiKey

if TYPE_CHECKING:
    from odradek.core.metrics.metric import Table


class FeatureServices(Protocol):
    """The part of a node through which a machine reaches its own feature, or another one (see `services.py`).

    A *machine* is an object of the core that has its own state and does no I/O, such as the leader of a partition.
    """

    features: Features


class FeatureKey[State]:
    """The name under which a node keeps the state of a feature.  A package has its key in `key.py`, apart from its
    `Feature`, so that code can find the state without importing the feature's handlers."""

    def __init__(self, name: str) -> None:
        self.name = name

    def of(self, node: FeatureServices) -> State:
        """The state of this feature on a node.  The feature is loaded if this is its first use."""
        state: State | None = node.features.loaded.get(self.name)
        return node.features.state_of(self.name) if state is None else state

    def if_loaded(self, node: FeatureServices) -> State | None:
        """The state of this feature on a node; None if the node has not used the feature."""
        state: State | None = node.features.loaded.get(self.name)
        return state


class Feature[State](FeatureHooks[State], FeatureKey[State]):
    """A feature of the broker.  Each package has one subclass, in its `feature.py`, and all nodes in a process share
    one instance. What the feature keeps for one node is in a separate object, of the type `State`."""

    apis: tuple[Api, ...]
    """The declarations of the feature's APIs."""

    delegated: tuple[tuple[ApiKey, Lazy], ...] = ()
    """Handlers for APIs that the kernel or a lower feature serves, but of which it passes some requests on to this
    feature, such as a Produce with a transactional id (see `Broker.feature_handlers`).  `Lazy` imports a handler at its
    first request."""

    def __init__(self) -> None:
        super().__init__(self.name)

    def as_served(self, broker: Broker, api: Api) -> Api:
        """Return `api`, or a changed copy that the node is to serve instead. A starting node calls this for every API
        that it serves, not only for this feature's. For example, the audit log wraps the handlers here if it is
        enabled, and so adds no work to a request if it is not."""
        return api

    def metric_tables(self) -> tuple[Table, ...]:
        """Import and return the tables that define the feature's metrics.

        Metrics are also read on nodes that never use the feature.  So neither this import nor reading a metric may
        create the feature's state: the tables use `if_loaded`, and not `of`.
        """
        return ()
