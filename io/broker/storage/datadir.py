"""This module creates, locks and formats the data directory, and reads the node's identity from its `meta.properties`
(the marker).

Invariant: nothing is written to a directory that contains other data, except plain files if the caller allows them.
"""

import contextlib
import os
import re
from typing import NoReturn

from odradek.core.controller.state.identity import Identity, id_bytes, id_text
from odradek.core.errors import Refused
from odradek.core.errors import Unusable as Unusable  # noqa: PLC0414 - re-exported
from odradek.core.security.sasl.records import UserScramCredentialRecord
from odradek.core.wire.primitives import WireError
from odradek.core.wire.structs import decode_struct, encode_struct
from odradek.io.base.file_calls import file_calls, lock, patiently
from odradek.io.base.paths import is_file
from odradek.io.base.private_files import DIRECTORY_MODE, FILE_MODE, private_opener
from odradek.io.base.properties import BadProperties, parse
from odradek.io.base.system import system
from odradek.io.broker.storage.failed_sync import drop_unwritten_pages
from odradek.io.broker.storage.files import LOST_AND_FOUND, is_temporary, temporary
from odradek.io.broker.storage.own_names import NODE_FILE_NAME, link_in_place_of_data

MARKER = "meta.properties"
LOCK = ".lock"
FORMAT = "odradek-1"
INITIAL_CONTROLLERS = "initial.controllers"
"""A key of the marker. It has the value `none` if the node must not found a quorum."""
INITIAL_SNAPSHOT = "00000000000000000000-0000000000.checkpoint"
INITIAL_SNAPSHOT_BYTES_MAX = 1024 * 1024
EMPTY_ONE = "choose an empty one with --data-dir or log.dirs"
ANOTHER = "or choose another with --data-dir"


class DataDir:
    """A `DataDir` is a data directory that this process has locked, until `release`. `identity` is None until the
    directory is formatted, which happens once."""

    def __init__(self, path: str, node_id: int, *, allows_other_files: bool = False) -> None:
        self.path = path
        self.node_id = node_id
        _make(path)
        _check_ours(path, allows_other_files)
        self.lock = _lock(path)
        try:
            self.identity = read_identity(path, node_id)
            _check_links(path)
            _undo_failed_sync(path)
        except BaseException:
            self.release()
            raise

    def release(self) -> None:
        """Unlock the directory."""
        os.close(self.lock)

    def format(self, identity: Identity, snapshot: tuple[str, bytes] | None = None) -> None:
        """Format the directory for this node of a cluster.

        `snapshot` is the name and content of the initial metadata snapshot, if there is one. `meta.properties` is
        written last, so that an interrupted formatting can be repeated.
        """
        assert self.identity is None, self.identity
        if _has_initial_snapshot(self.path):
            os.unlink(os.path.join(self.path, INITIAL_SNAPSHOT))
        if snapshot is not None:
            _write(self.path, *snapshot)
        marker = {
            "version": "1",
            "format": FORMAT,
            "node.id": str(self.node_id),
            "cluster.id": identity.cluster_id,
            "directory.id": id_text(identity.directory_id),
        }
        if not identity.may_found_quorum:
            marker[INITIAL_CONTROLLERS] = "none"
        if identity.users:
            marker["scram.users"] = " ".join(encode_struct(user, 0).hex() for user in identity.users)
        _write(self.path, MARKER, "".join(f"{name}={value}\n" for name, value in marker.items()).encode())
        self.identity = identity


def read_identity(path: str, node_id: int) -> Identity | None:
    """Read the identity from the `meta.properties` of a data directory, or return None if the directory is not
    formatted. This also works while a node runs on the directory."""
    marker = _marker(path)
    if marker is None:
        return None
    if marker.get("node.id") != str(node_id):
        raise Unusable(
            f"the data directory {path} belongs to node {marker.get('node.id')}, but this is node {node_id}: "
            "check that the right volume is mounted, and set node.id only if this process replaces that node"
        )
    directory_id = id_bytes(marker.get("directory.id", ""))
    cluster_id = marker.get("cluster.id", "")
    if directory_id is None or not cluster_id:
        raise Unusable(f"{os.path.join(path, MARKER)} is incomplete: restore it, {ANOTHER}")
    identity = Identity(cluster_id, directory_id, may_found_quorum=INITIAL_CONTROLLERS not in marker)
    try:
        users = [bytes.fromhex(user_hex) for user_hex in marker.get("scram.users", "").split()]
        return identity._replace(users=tuple(decode_struct(UserScramCredentialRecord, 0, user) for user in users))
    except ValueError, WireError:
        raise Unusable(f"scram.users in {os.path.join(path, MARKER)} is damaged: restore it, {ANOTHER}") from None


def _make(path: str) -> None:
    try:
        os.makedirs(path, DIRECTORY_MODE, exist_ok=True)
    except FileExistsError:
        raise Unusable(f"{path} is a file: choose a directory with --data-dir") from None
    except OSError as error:
        _refuse(path, error)
    if not os.access(path, os.R_OK | os.W_OK | os.X_OK):
        raise Unusable(f"the data directory {path} is not writable: change its owner, {ANOTHER}")
    with contextlib.suppress(OSError):
        _sync_directory(os.path.dirname(os.path.abspath(path)))


def _check_links(path: str) -> None:
    try:
        link = link_in_place_of_data(path)
    except OSError as error:
        _refuse(path, error)
    if link is not None:
        raise Unusable(
            f"{link} is a symbolic link, and a node follows none inside its data directory: move the files back. "
            "To use another disk, move the whole data directory"
        )


def _undo_failed_sync(path: str) -> None:
    try:
        drop_unwritten_pages(path)
    except OSError as error:
        raise Unusable(f"a sync in {path} has failed again ({error}): check or replace the disk") from None


def _check_ours(path: str, allows_other_files: bool) -> None:
    """Raise `Unusable` unless the directory has Odradek's marker, or has nothing that is in a node's way."""
    if (marker := _marker(path)) is not None:
        reason = None if marker.get("format") == FORMAT else "it has the data of another broker"
    else:
        try:
            names = [
                name for name in sorted(os.listdir(path)) if not _may_precede_marker(path, name, allows_other_files)
            ]
        except OSError as error:
            _refuse(path, error)
        reason = f"it contains {names[0]!r}" if names else None
    if reason is not None:
        raise Unusable(f"{path} is not a data directory of odradek ({reason}): {EMPTY_ONE}")


def _may_precede_marker(path: str, name: str, allows_other_files: bool) -> bool:
    """Whether a directory with this entry may be formatted. That holds for what an interrupted formatting has left, and
    for what a node never touches: hidden files, and the lost+found of a new disk.

    With `allows_other_files` it also holds for plain files, as in Kafka: start scripts keep some on the volume.
    """
    if name == INITIAL_SNAPSHOT:
        return _has_initial_snapshot(path)
    if is_temporary(name):
        return name.startswith((f".{MARKER}.", f".{INITIAL_SNAPSHOT}."))
    if name.startswith(".") or name == LOST_AND_FOUND:
        return True
    return allows_other_files and is_file(os.path.join(path, name)) and not re.fullmatch(NODE_FILE_NAME, name)


def _has_initial_snapshot(path: str) -> bool:
    """Whether the directory has a snapshot that a formatting has written. The evidence is its content: Odradek's own
    format, with a valid checksum and no records."""
    file_path = os.path.join(path, INITIAL_SNAPSHOT)
    if not is_file(file_path):
        return False
    from odradek.core.metadata.snapshots import decode  # noqa: PLC0415 - start-up time

    try:
        with open(file_path, "rb") as file:
            return not decode(file.read(INITIAL_SNAPSHOT_BYTES_MAX))[1].records
    except OSError, Refused:
        return False


def _marker(path: str) -> dict[str, str] | None:
    try:
        with open(os.path.join(path, MARKER), encoding="utf-8") as file:
            return parse(file.read(64 * 1024))
    except FileNotFoundError:
        return None
    except (OSError, UnicodeDecodeError, BadProperties) as error:
        raise Unusable(f"{os.path.join(path, MARKER)} cannot be read ({error}): restore it, {ANOTHER}") from None


def _lock(path: str) -> int:
    try:
        flags = os.O_RDWR | os.O_CREAT | file_calls.O_NOFOLLOW
        fd = patiently(lambda: file_calls.open(os.path.join(path, LOCK), flags, FILE_MODE))
    except OSError as error:
        _refuse(path, error)
    try:
        lock(fd)
    except BlockingIOError:
        holder = file_calls.pread(fd, 32, 0).decode("ascii", "replace").strip()
        os.close(fd)
        holder_name = f"process {holder}" if holder.isdigit() else "another process"
        raise Unusable(f"the data directory {path} is in use by {holder_name}: stop it, {ANOTHER}") from None
    except OSError as error:  # Some network file systems have no locks.
        os.close(fd)
        _refuse(path, error)
    if re.fullmatch(rb"[0-9\0]{0,10}\n?", file_calls.pread(fd, 32, 0)):  # Any other content is that of another program.
        file_calls.ftruncate(fd, 0)
        file_calls.pwrite(fd, f"{os.getpid()}\n".encode(), 0)
    return fd


def _write(path: str, name: str, data: bytes) -> None:
    """Write a file atomically and durably. Raises `Unusable`."""
    temporary_path = os.path.join(path, temporary(name))
    try:
        with open(temporary_path, "wb", opener=private_opener) as file:
            file.write(data)
            file.flush()
            system.sync_file(file.fileno())
        patiently(lambda: file_calls.rename(temporary_path, os.path.join(path, name)))
        _sync_directory(path)
    except OSError as error:
        _refuse(path, error)


def _sync_directory(path: str) -> None:
    fd = file_calls.open(path, os.O_RDONLY | file_calls.O_DIRECTORY)
    try:
        system.sync_directory(fd)
    finally:
        os.close(fd)


def _refuse(path: str, error: OSError) -> NoReturn:
    raise Unusable(
        f"the data directory {path} cannot be used ({error.strerror}): choose another with --data-dir"
    ) from None
