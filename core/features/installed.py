"""The one list of the features of a node, and the tables of all APIs that follow from it."""

from itertools import chain
from typing import Any, Final

from odradek.core.features.audit.feature import AuditFeature
from odradek.core.features.erasure.feature import ErasureFeature
from odradek.core.features.feature import Feature
from odradek.core.features.gate.feature import GateFeature
from odradek.core.features.groups.feature import GroupsFeature
from odradek.core.features.mirroring.feature import MirroringFeature
from odradek.core.features.schema_validation.feature import SchemaValidationFeature
from odradek.core.features.share_partitions.feature import SharePartitionsFeature
from odradek.core.features.skips.feature import SkipsFeature
from odradek.core.features.telemetry.feature import TelemetryFeature
from odradek.core.features.tiering.feature import TieringFeature
from odradek.core.features.transactions.feature import TransactionsFeature
from odradek.core.requests import apis as kernel
from odradek.core.requests.declaration import Listeners, by_key

INSTALLED: Final[tuple[Feature[Any], ...]] = (
    GroupsFeature(),
    SharePartitionsFeature(),
    TransactionsFeature(),
    GateFeature(),
    MirroringFeature(),
    TieringFeature(),
    ErasureFeature(),
    TelemetryFeature(),
    AuditFeature(),
    SchemaValidationFeature(),
    SkipsFeature(),
)
"""The features of a node, in the order in which their hooks are called. The gate comes before the features that may
empty a log. Mirroring comes before tiered storage, because it may reset a log, which tiered storage must then
compare with what is in the object store. Erasure comes after all that may empty a log."""

ALL_APIS: Final = (*kernel.APIS, *chain.from_iterable(feature.apis for feature in INSTALLED))
"""The declarations of the kernel and of every feature."""

DELEGATED: Final = tuple(chain.from_iterable(feature.delegated for feature in INSTALLED))
"""The handlers, with their API keys, to which the broker's core passes some requests of its own APIs, such as a Produce
with a transactional id. Each is declared by a feature."""

CLIENT_APIS: Final = by_key(ALL_APIS, Listeners.CLIENTS)
"""The APIs that the listeners for clients serve, by API key."""

CONTROLLER_APIS: Final = by_key(ALL_APIS, Listeners.CONTROLLERS)
"""The APIs that the listeners of the controllers serve, by API key."""
