"""This module writes the directory of a secured cluster.

    ca.key, admin.password    the secrets that stay with the operator
    ca.pem                    the certificate that clients trust
    client.properties         the brokers, the registry and that certificate, without a login
    cluster.json              the layout, from which certificates are renewed and nodes are added
    services.yaml             the ACLs of the registry and the console
    node-N/                   start.sh, server.properties, client.properties, tls.pem, ca.pem, and formatted data
    registry/, console/       start.sh, client.properties, tls.pem, ca.pem

Nodes log in with their certificates. So a node's folder has no password, only the salted SCRAM keys of the first users.

Invariant: a folder appears whole or not at all, replaces nothing, and is accessible only to its owner.
"""

import os
import secrets
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from random import SystemRandom

from odradek.core.controller.access.users import credential
from odradek.core.controller.state.identity import Identity, new_identity
from odradek.core.metadata.first_snapshot import first_snapshot
from odradek.core.raft.voters import Endpoint, ReplicaKey, Voter, voter_set
from odradek.core.security.sasl.scram import ITERATIONS_MIN, SCRAMS
from odradek.core.types import NodeId
from odradek.io.base.errors import Failed
from odradek.io.base.paths import exists, is_dir
from odradek.io.base.syncing import sync_folders
from odradek.io.base.system import system
from odradek.io.broker.storage.datadir import DataDir, Unusable
from odradek.io.client.admin.users import upsertion
from odradek.io.tools.new_cluster import templates
from odradek.io.tools.new_cluster.authority import NODE_NAME, Authority
from odradek.io.tools.new_cluster.layout import Layout, Node, layout_from_json

LAYOUT_FILE = "cluster.json"


def new_password() -> str:
    """Return a random password that needs no escaping in a file, a URL or a shell."""
    return secrets.token_hex(16)


def write_cluster(path: Path, layout: Layout, authority: Authority, admin_password: str) -> None:
    """Write the directory of a new cluster. Raises `Failed` and OSError."""
    passwords = {templates.ADMIN: admin_password, **{name: new_password() for name in layout.web_servers}}
    users = tuple(
        credential(upsertion(name, password, mechanism, ITERATIONS_MIN))
        for name, password in passwords.items()
        for mechanism in SCRAMS
    )
    identities = {node: _identity(layout) for node in layout.nodes}
    voters = [
        Voter(
            ReplicaKey(NodeId(node.id), identities[node].directory_id), (Endpoint("QUORUM", *node.listeners["QUORUM"]),)
        )
        for node in layout.controllers
    ]
    with _new_folder(path) as draft:
        _write(draft, {"ca.key": authority.key_pem, "ca.pem": authority.certificate_pem, LAYOUT_FILE: layout.to_json()})
        _write(draft, {"admin.password": f"{admin_password}\n", "services.yaml": templates.SERVICES_YAML})
        _write(draft, {"client.properties": templates.client_settings(layout, authority.certificate_pem)})
        for node, identity in identities.items():
            _write(draft / node.folder, _node_files(layout, node, authority))
            if node.is_controller:
                _format(draft / node.folder, node, identity._replace(users=users), first_snapshot(voter_set(*voters)))
            else:
                _format(draft / node.folder, node, identity.without_initial_controllers())
        for name, address in layout.web_servers.items():
            files = {
                "start.sh": templates.web_server_script(layout, name),
                "client.properties": templates.web_server_settings(layout, name, passwords[name]),
                "tls.pem": authority.issue(name, address.host),
                "ca.pem": authority.certificate_pem,
            }
            _write(draft / name, files)


def read_cluster(path: Path) -> tuple[Layout, Authority]:
    """Read what stays in the directory when the servers' folders have been moved away. Raises `Failed` and OSError."""
    if not exists(path / LAYOUT_FILE):
        raise Failed(f"{path} has no {LAYOUT_FILE}: with --dir, name the directory that odradek cluster init wrote")
    try:
        layout = layout_from_json((path / LAYOUT_FILE).read_text("utf-8-sig"))
    except (ValueError, KeyError, TypeError) as error:
        raise Failed(f"{path / LAYOUT_FILE} is damaged ({error!r}): restore it") from None
    try:
        return layout, Authority.from_pem(*((path / name).read_text("utf-8-sig") for name in ("ca.key", "ca.pem")))
    except (ValueError, TypeError) as error:
        raise Failed(f"ca.key and ca.pem in {path} cannot issue certificates: {error}") from None


def write_added_broker(path: Path, layout: Layout, authority: Authority) -> None:
    """Write the folder of the layout's last node, and then record the layout. Raises `Failed` and OSError."""
    node = layout.nodes[-1]
    with _new_folder(path / node.folder) as draft:
        _write(draft, {**_node_files(layout, node, authority), LAYOUT_FILE: layout.to_json()})
        _format(draft, node, _identity(layout).without_initial_controllers())
    os.replace(path / node.folder / LAYOUT_FILE, path / LAYOUT_FILE)


def write_replacement(path: Path, layout: Layout, node: Node, authority: Authority) -> None:
    """Write the folder of a node that has lost its disk. It joins the quorum, and never founds one. Raises `Failed` and
    OSError."""
    if exists(path / node.folder, follow_symlinks=False):
        raise Failed(f"{path / node.folder} exists, and nothing is overwritten: stop that node, and move it away")
    with _new_folder(path / node.folder) as draft:
        _write(draft, _node_files(layout, node, authority))
        _format(draft, node, _identity(layout).without_initial_controllers())


def write_renewed_certificates(path: Path, layout: Layout, authority: Authority) -> Path:
    """Write a new tls.pem for each server into a new folder, and return that folder. Raises `Failed` and OSError."""
    renewed = path / f"renewed-{datetime.now(UTC):%Y-%m-%d}"
    with _new_folder(renewed) as draft:
        for node in layout.nodes:
            _write(draft / node.folder, {"tls.pem": authority.issue(NODE_NAME, node.host)})
        for name, address in layout.web_servers.items():
            _write(draft / name, {"tls.pem": authority.issue(name, address.host)})
    return renewed


def check_unused(path: Path) -> None:
    if exists(path, follow_symlinks=False):
        raise Failed(f"{path} exists already, and nothing is overwritten: move it away, or choose another --dir")


def _identity(layout: Layout) -> Identity:
    return new_identity(SystemRandom())._replace(cluster_id=layout.cluster_id)


def _node_files(layout: Layout, node: Node, authority: Authority) -> dict[str, str]:
    return {
        "start.sh": templates.node_script(),
        "server.properties": templates.node_settings(layout, node),
        "client.properties": templates.node_client_settings(layout),
        "tls.pem": authority.issue(NODE_NAME, node.host),
        "ca.pem": authority.certificate_pem,
    }


def _format(folder: Path, node: Node, identity: Identity, snapshot: tuple[str, bytes] | None = None) -> None:
    try:
        data = DataDir(str(folder / "data"), node.id)
        try:
            data.format(identity, snapshot)
        finally:
            data.release()
    except Unusable as error:
        raise Failed(str(error)) from None


@contextmanager
def _new_folder(path: Path) -> Iterator[Path]:
    """Yield a private draft, which becomes `path` if the block succeeds, and is deleted otherwise."""
    check_unused(path)
    if not is_dir(path.parent):
        raise Failed(f"the directory {path.parent} does not exist: create it first")
    with tempfile.TemporaryDirectory(prefix=".odradek-", dir=path.parent) as private:
        draft = Path(private, "draft")
        draft.mkdir(mode=0o700)
        yield draft
        draft.rename(path)  # This fails if another command has meanwhile put something there.
    sync_folders(path.parent)


def _write(folder: Path, files: Mapping[str, str]) -> None:
    folder.mkdir(mode=0o700, exist_ok=True)
    for name, text in files.items():
        (folder / name).touch(mode=0o700 if name.endswith(".sh") else 0o600, exist_ok=False)
        with (folder / name).open("wb") as file:
            file.write(text.encode())
            file.flush()
            system.sync_file(file.fileno())
    sync_folders(folder, folder.parent)
