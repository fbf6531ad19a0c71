"""This module authenticates the users of a web server with HTTP basic authentication (RFC 7617).

The users come from a file with lines `name:password` or `name:bcrypt-hash`. What a user may do is decided by the
application.

Invariant: no error message shows a password.
"""

import hashlib
import hmac
import re
from base64 import b64decode

from odradek.io.base.encodings import text_of
from odradek.io.base.errors import Failed
from odradek.io.base.named_files import read_file

FILE_BYTES_MAX = 1024 * 1024
BCRYPT = re.compile(r"\$2[aby]\$(0[4-9]|1[0-7])\$[./A-Za-z0-9]{21}[.Oeu][./A-Za-z0-9]{31}")
BCRYPT_BYTES_MAX = 72
OTHER_HASH = re.compile(r"\$\w+\$|\{S?SHA\}|(MD5|OBF|CRYPT):")


class Users:
    """The users that may log in. `secrets` maps each name to its password, or to the bcrypt hash of its password."""

    def __init__(self, secrets: dict[str, str]) -> None:
        self._hashes = {name: secret.encode() for name, secret in secrets.items() if BCRYPT.fullmatch(secret)}
        self._digests = {name: _digest(secret.encode()) for name, secret in secrets.items() if name not in self._hashes}
        """The SHA-256 digest of each password that is in the file as plain text, or that has passed `verify`."""

    def recognizes(self, name: str, password: bytes) -> bool:
        """Return whether the password is the plain one in the file, or has passed `verify` before. This check is
        fast."""
        return hmac.compare_digest(self._digests.get(name, b""), _digest(password))

    def verify(self, name: str, password: bytes) -> bool:
        """Return whether the password matches the user's bcrypt hash. This check is slow, and takes as long for an
        unknown name as for a known one."""
        from bcrypt import checkpw  # noqa: PLC0415 - part of an extra

        hashed = self._hashes.get(name) or next(iter(self._hashes.values()), None)
        if hashed is None or not checkpw(password[:BCRYPT_BYTES_MAX], hashed) or name not in self._hashes:
            return False
        self._digests[name] = _digest(password)
        return True


def read_users(path: str) -> Users:
    """Read a file of users. Raises `Failed` if its contents are invalid, and OSError if it cannot be read."""
    data = read_file(path, FILE_BYTES_MAX)
    if len(data) > FILE_BYTES_MAX:
        raise Failed(f"{path} is larger than {FILE_BYTES_MAX} bytes: it is not a file of users")
    lines = re.split(r"\r\n?|\n", text_of(data, path))
    secrets: dict[str, str] = {}
    for number, line in enumerate(lines, 1):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        name, _, secret = (part.strip() for part in line.partition(":"))
        if not name or not secret:
            raise Failed(f"{path}, line {number}: write name:password, or use `htpasswd -B`")
        if OTHER_HASH.match(secret) and not BCRYPT.fullmatch(secret):
            raise Failed(f"{path}, line {number}: the hash is not a bcrypt hash: use `htpasswd -B`")
        if name in secrets:
            raise Failed(f"{path}, line {number}: the user {name!r} is listed twice")
        secrets[name] = secret
    if not secrets:
        raise Failed(f"{path} has no users: add a line name:password")
    return Users(secrets)


def credentials(authorization: str) -> tuple[str, bytes] | None:
    """The name and the password in the value of an Authorization header; None if it has no basic credentials."""
    scheme, _, token = authorization.partition(" ")
    try:
        name, colon, password = b64decode(token.strip(), validate=True).partition(b":")
        return (name.decode(), password) if colon and scheme.lower() == "basic" else None
    except ValueError:
        return None


def _digest(password: bytes) -> bytes:
    return hashlib.sha256(password).digest()
