"""A private socket lets the processes of one user reach a server by a name, and keeps other users out.

Invariant: the name is a file in a directory that only this user can enter. Usually that file is the socket. Python on
Windows has no Unix sockets, and elsewhere their paths must be short. In those cases the file has a port of 127.0.0.1,
and a secret that each client sends first.
"""

import hmac
import os
import socket
import stat
import sys
import tempfile
from contextlib import suppress

SECRET_BYTES = 32
SOCKET_PATH_BYTES_MAX = 103
"""The limit of macOS. Linux allows four more."""


class PrivateListener:
    """The server's end of a private socket. It replaces an earlier one of the same name. `home` is its directory,
    if that is not the usual one of this user. Raises OSError."""

    def __init__(self, name: str, home: str = "") -> None:
        self._path = _path(name, home)
        with suppress(FileNotFoundError):
            os.unlink(self._path)
        self._secret = b""
        if sys.platform == "win32" or _is_too_long(self._path):
            self.socket = socket.create_server(("127.0.0.1", 0))
            self._secret = os.urandom(SECRET_BYTES)
            with open(self._path, "xb") as file:
                file.write(self._secret + str(self.socket.getsockname()[1]).encode())
        else:
            self.socket = socket.socket(socket.AF_UNIX)
            self.socket.bind(self._path)
            self.socket.listen()

    def accept(self, timeout_s: float) -> socket.socket:
        """Return the next connection, with this timeout. Raises OSError, also if its client lacks the secret."""
        peer = self.socket.accept()[0]
        try:
            peer.settimeout(timeout_s)
            if self._secret and not hmac.compare_digest(peer.recv(SECRET_BYTES), self._secret):
                raise PermissionError("the client does not have the secret")
        except OSError:
            peer.close()
            raise
        return peer

    def close(self) -> None:
        self.socket.close()
        with suppress(OSError):
            os.unlink(self._path)


def connect(name: str, timeout_s: float, home: str = "") -> socket.socket | None:
    """Connect to a private socket, and return None if no server has it. Raises OSError."""
    path = _path(name, home)
    if sys.platform == "win32" or _is_too_long(path):
        try:
            with open(path, "rb") as file:
                secret = file.read(SECRET_BYTES)
                sock = socket.create_connection(("127.0.0.1", int(file.read())), timeout_s)
        except OSError, ValueError:
            return None
        sock.sendall(secret)
    else:
        sock = socket.socket(socket.AF_UNIX)
        sock.settimeout(timeout_s)
        if sock.connect_ex(path):
            sock.close()
            return None
    return sock


def _is_too_long(path: str) -> bool:
    return len(os.fsencode(path)) > SOCKET_PATH_BYTES_MAX


def _path(name: str, home: str) -> str:
    if not home:  # On Windows, each user has a temporary folder of their own.
        home = os.path.join(tempfile.gettempdir(), "odradek" if sys.platform == "win32" else f"odradek.{os.getuid()}")
        os.makedirs(home, mode=0o700, exist_ok=True)
    if sys.platform != "win32":
        status = os.lstat(home)
        if status.st_uid != os.getuid() or not stat.S_ISDIR(status.st_mode) or status.st_mode & 0o077:
            raise PermissionError(f"{home} is not a private directory of this user: remove it")
    return os.path.join(os.path.realpath(home), name)  # Both ends must find the same length.
