"""These protocols declare what a state machine of the node needs from the node in order to read the committed metadata
(see `services.py`)."""

from typing import Protocol

from odradek.core.controller.state.image import Image
from odradek.core.services import NodeServices


class CommittedMetadata(Protocol):
    """This protocol gives read access to the metadata image, which is the result of all committed records of the
    metadata log."""

    image: Image
    is_alone: bool
    """Whether this node is the whole cluster."""


class ImageServices(NodeServices, Protocol):
    """The settings and timers of the node, and the committed metadata of its cluster."""

    @property
    def metadata(self) -> CommittedMetadata: ...
