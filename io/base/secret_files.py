"""This module reads a password or a key from a file. No message contains the file's content."""

from odradek.io.base.encodings import text_of
from odradek.io.base.errors import Failed
from odradek.io.base.named_files import read_file

SECRET_BYTES_MAX = 32_000


def read_secret(path: str) -> str:
    """Return the text of the file, without the line end that editors and `echo` add. Raises `Failed`."""
    try:
        data = read_file(path, SECRET_BYTES_MAX)
    except OSError as error:
        raise Failed(f"cannot read {path}: {error.strerror}") from None
    secret = text_of(data, path).rstrip("\r\n")
    if not secret or len(data) > SECRET_BYTES_MAX:
        raise Failed(f"{path} must contain a secret of 1 to {SECRET_BYTES_MAX} bytes")
    return secret
