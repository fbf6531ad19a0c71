"""This module has the messages about data directories that must not begin a cluster, and the timer of one of them.

Settings that name only this node do not show whether it is new, because a quorum may have grown from it. So a directory
that was formatted with `--no-initial-controllers` founds no quorum (`machine_settings.first_voters`), and its node logs
why it waits. Any other empty directory may found a second cluster with the id of the first. The two then refuse each
other and keep running (`admission`), because neither can know which of them has the records that matter.

Invariant: no message advises to empty a directory, which may have the only copy of some records.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.metadata.addresses import address_text
from odradek.core.metadata.ports import MetadataServices
from odradek.core.raft.voters import Endpoint
from odradek.core.types import MS, Now

if TYPE_CHECKING:
    from odradek.core.metadata.metadata_log import MetadataLog

WAIT_LOGGED_AFTER_MS: Final = 5_000

WAITS_FOR_QUORUM: Final = (
    "this node founds no quorum, because its data directory was formatted with --no-initial-controllers, and it has"
    " found none to join: name the running controllers in controller.quorum.bootstrap.servers, and restart it. To begin"
    " a new cluster instead, format another directory with --standalone and a new cluster id"
)

SECOND_CLUSTER_FILE: Final = "second-cluster"
"""Release 0.9.0 halted a sole voter that met a larger quorum with its cluster id, and left this file in its directory.
Such a node does not start, so that an upgrade does not bring back a cluster that the operator believes to be gone."""

STOPPED_EARLIER: Final = (
    "this node has founded a second cluster, and has met a larger quorum with its cluster id, which the file "
    f"{SECOND_CLUSTER_FILE} names. Release 0.9.0 concluded that from the numbers of voters alone, so this may as well "
    "be the first cluster, and have the only copy of its records: keep this data directory. To serve them again, "
    f"delete the file {SECOND_CLUSTER_FILE} in it, or run `odradek log fork` on it. To let the node join the other "
    "quorum instead, format another directory with --no-initial-controllers, and name that quorum's controllers in "
    "controller.quorum.bootstrap.servers."
)


class NoQuorumWarning:
    """This timer logs once that a node which must not found a quorum has found none to join."""

    __slots__ = ("_broker", "_metadata")

    def __init__(self, broker: MetadataServices, metadata: MetadataLog) -> None:
        self._broker = broker
        self._metadata = metadata

    def start(self, now: Now) -> None:
        """Begin to wait, if this node lacks a quorum. If its settings name no other node, waiting cannot help."""
        if self._lacks_quorum():
            self._broker.timers.set(self, now.mono + (0 if self._broker.config.alone else WAIT_LOGGED_AFTER_MS * MS))

    def expire(self, now: Now, out: Out) -> None:
        """Log the warning, unless the node has found a quorum meanwhile."""
        if self._lacks_quorum():
            servers = [Endpoint("", *server) for server in self._broker.config.controller_quorum_bootstrap_servers]
            out.note(WAITS_FOR_QUORUM, level="warning", bootstrap_servers=",".join(map(address_text, servers)))

    def _lacks_quorum(self) -> bool:
        """Whether this node must not found a quorum, and has never been part of one."""
        assert self._metadata.raft is not None
        is_empty = not self._metadata.raft.voters.ids and not self._metadata.has_quorum_leader
        return is_empty and not self._broker.identity.may_found_quorum
