"""With an introduction, a node states which process of which history it is. `admission` decides what follows from it.

Both sides of a connection between nodes send one, in a tagged field of ApiVersions.
"""

from enum import IntEnum

from odradek.core.config.setting import shown
from odradek.core.controller.state.era import EraRecord, era_in, have_one_history
from odradek.core.types import Buffer
from odradek.core.wire.primitives import WireError
from odradek.core.wire.schema import array, boolean, int8, int32, nested, record, string, uuid
from odradek.core.wire.structs import decode_struct

INTRODUCTION_BYTES_MAX = 4096


class AdmissionResult(IntEnum):
    """What a node has decided about the node that has connected to it."""

    ADMITTED = 0
    OTHER_HISTORY = 1
    SECOND_PROCESS = 2
    """Another process with this node id runs, and has another data directory."""
    CLONE = 3
    """Another process with this node id runs, and has the same directory id."""


@record(versions=(0, 0), flexible=0)
class Introduction:
    """The identity of one process."""

    cluster_id: str = string()
    node_id: int = int32()
    directory_id: bytes = uuid()
    incarnation_id: bytes = uuid()
    """The random id with which this process registers."""
    addresses: tuple[str, ...] = array(string)
    """The addresses at which other nodes are to reach this process, as HOST:PORT."""
    has_history: bool = boolean()
    """False for a disk that has neither an era nor a topic, and may therefore join any history."""
    era: EraRecord = nested(EraRecord)
    is_probe: bool = boolean()
    """In a request: the sender only wants the receiver's introduction, and will send nothing else."""
    verdict: int = int8()
    """In a response: the `AdmissionResult` on the sender of the request."""
    dialled_address: str = string(tag=0, default="")
    """In a request: the address to which the sender has connected, as HOST:PORT."""
    fixed_voters: tuple[str, ...] = array(string, tag=3)
    """In a request, while the voters are fixed: the sender's `controller.quorum.voters`, each as ID@HOST:PORT."""
    is_broker_listener: bool = boolean(tag=4)
    """In a response: the request has arrived at a listener that does not serve the quorum."""


def read_introduction(data: Buffer) -> Introduction | None:
    """Decode an introduction. Returns None if there is none, or if it is malformed."""
    if not 0 < len(data) <= INTRODUCTION_BYTES_MAX:
        return None
    try:
        introduction = decode_struct(Introduction, 0, bytes(data))
        era_in(introduction.era)
    except WireError, ValueError:
        return None
    return introduction


def may_share_cluster(first: Introduction, second: Introduction) -> bool:
    """Whether two nodes belong to one history of one cluster."""
    if first.cluster_id != second.cluster_id:
        return False
    if not (first.has_history and second.has_history):
        return True
    return have_one_history(era_in(first.era), era_in(second.era))


def shown_address(process: Introduction) -> str:
    """Return the first address of a process, for a message."""
    return shown(process.addresses[0]) if process.addresses else "an unknown address"
