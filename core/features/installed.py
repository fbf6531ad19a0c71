"""The one list of the features of a node, and the tables of all APIs that follow from it."""

from typing import Final

from odradek.core.features.groups import apis as groups
from odradek.core.features.mirroring import apis as mirroring
from odradek.core.features.share_partitions import apis as share_partitions
from odradek.core.features.telemetry import apis as telemetry
from odradek.core.features.tiering import apis as tiering
from odradek.core.features.transactions import apis as transactions
from odradek.core.requests import apis as kernel
from odradek.core.requests.declaration import Listeners, by_key

ALL_APIS: Final = (
    *kernel.APIS,
    *groups.APIS,
    *share_partitions.APIS,
    *transactions.APIS,
    *tiering.APIS,
    *mirroring.APIS,
    *telemetry.APIS,
)
"""The declarations of the kernel and of every feature."""

CLIENT_APIS: Final = by_key(ALL_APIS, Listeners.CLIENTS)
"""What the listeners for clients serve, by key."""

CONTROLLER_APIS: Final = by_key(ALL_APIS, Listeners.CONTROLLERS)
"""What the listeners of the controllers serve, by key."""
