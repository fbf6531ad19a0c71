"""This module prepares the data directories of the nodes of a machine. The directories of the other nodes are inside
the first node's directory.

Invariant: all directories belong to one cluster.  Nothing is changed while a node runs on any of them.
"""

import os
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from random import Random

from odradek.core.controller.state.identity import new_identity
from odradek.io.base.paths import exists, names_in
from odradek.io.base.private_files import DIRECTORY_MODE
from odradek.io.broker.startup.process import escaped
from odradek.io.broker.storage.datadir import MARKER, DataDir, Unusable
from odradek.io.broker.storage.files import NODES
from odradek.io.broker.supervisor.layout import NodeSettings


def further_nodes(root: str) -> dict[int, str]:
    """Return the formatted data directories of the other nodes on this host, by node id. They are inside `root`, the
    data directory of the first node."""
    home = os.path.join(root, NODES)
    names = names_in(home)
    paths = {int(name): os.path.join(home, name) for name in names if name.isascii() and name.isdigit()}
    return {node: path for node, path in sorted(paths.items()) if exists(os.path.join(path, MARKER))}


def settings_file(root: str, node_id: int) -> str:
    return os.path.join(root, NODES, f"{node_id}.properties")


def prepare(nodes: Sequence[NodeSettings]) -> str:
    """Format the new directories, and write the settings of each node.  Returns the cluster id.  Raises `Unusable`."""
    root, rng = nodes[0].config.log_dirs[0], Random(os.urandom(32))
    with ExitStack() as claims:
        cluster_id = ""
        for node in nodes:
            claim = DataDir(node.config.log_dirs[0], node.config.node_id)
            claims.callback(claim.release)
            if not cluster_id:
                _check_first(claim, nodes)
                cluster_id = (claim.identity or new_identity(rng)).cluster_id
            if claim.identity is None:
                claim.format(new_identity(rng)._replace(cluster_id=cluster_id))
            elif claim.identity.cluster_id != cluster_id:
                raise Unusable(f"{claim.path} belongs to the cluster {claim.identity.cluster_id}, not to {cluster_id}")
        os.makedirs(os.path.join(root, NODES), DIRECTORY_MODE, exist_ok=True)
        for node in nodes:
            _write_settings(settings_file(root, node.config.node_id), node)
    return cluster_id


def _check_first(claim: DataDir, nodes: Sequence[NodeSettings]) -> None:
    if claim.identity is None and not nodes[0].config.alone:
        raise Unusable(
            f"the data directory {claim.path} is not formatted, but the cluster has other machines: run odradek format "
            "--config FILE --cluster-id ID first, with the same id on every machine. If this node has run before, "
            "first check that its volume is mounted: after formatting, it starts without its records"
        )
    for node_id, path in further_nodes(claim.path).items():
        if all(node.config.node_id != node_id for node in nodes):
            raise Unusable(
                f"node {node_id} has data in {path}, and would not run: raise --nodes, or first move its partitions to "
                "other nodes and remove that directory"
            )


def _write_settings(path: str, node: NodeSettings) -> None:
    """Write the properties file of a node. Only its owner may read it, because settings can hold passwords."""
    with suppress(FileNotFoundError):
        os.unlink(path)  # On a shared volume, the file of the previous start may belong to another user.
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w", encoding="utf-8") as file:
        file.write("# Written by odradek cluster serve at each start.\n")
        file.writelines(f"{escaped(name)}={escaped(value)}\n" for name, value in node.properties.items())
