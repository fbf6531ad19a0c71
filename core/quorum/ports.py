"""These protocols are the view of the node for machines that read the committed metadata (see `services.py`)."""

from typing import Protocol

from odradek.core.quorum.image import Image
from odradek.core.services import NodeServices


class CommittedMetadata(Protocol):
    """The metadata log, for a machine that only reads what is committed."""

    image: Image


class ImageServices(NodeServices, Protocol):
    """The settings and timers of the node, and the committed metadata of its cluster."""

    @property
    def metadata(self) -> CommittedMetadata: ...
