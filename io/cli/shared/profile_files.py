"""This module stores profiles: one client.properties file for each cluster, and the name of the current profile.

Invariant: a secret is neither written to nor used from a file that other users can access.
"""

import os
import re
from collections.abc import Mapping
from pathlib import Path

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.masking import is_secret_setting
from odradek.io.base.paths import exists
from odradek.io.base.properties import BadProperties, read_properties
from odradek.io.base.system_support import UNIX
from odradek.io.base.words import suggestion
from odradek.io.broker.startup.process import escaped

SERVERS = "bootstrap.servers"
REGISTRY_URL = "schema.registry.url"
READ_ONLY = "read.only"


def directory() -> Path:
    return Path(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "odradek", "profiles")


def path_of(name: str) -> Path:
    if not re.fullmatch(r"\w[\w.-]{0,63}", name, re.ASCII):
        raise Usage(f"{ascii(name)[:80]} is not the name of a profile: use up to 64 letters, digits, '.', '_' and '-'")
    return directory() / f"{name}.properties"


def existing(name: str) -> Path:
    """The file of a profile.  Raises `Failed` if there is none."""
    if not exists(path := path_of(name)):
        raise Failed(f"no profile {name} (see odradek profile list){suggestion(name, names())}")
    return path


def names() -> list[str]:
    return sorted(path.stem for path in directory().glob("*.properties"))


def current() -> str | None:
    """Return the name of the profile that `odradek profile use` has chosen. It is None if there is none, or if the home
    directory cannot be read."""
    try:
        return (directory() / "current").read_text("utf-8-sig", "replace").strip() or None
    except OSError:
        return None


def choose(name: str | None) -> None:
    if name is None:
        (directory() / "current").unlink(missing_ok=True)
    else:
        _write(directory() / "current", f"{name}\n")


def load(name: str) -> dict[str, str]:
    """The properties of a profile.  Raises `Failed` and OSError."""
    path = existing(name)
    try:
        properties = read_properties(str(path))
    except BadProperties as error:
        raise Failed(str(error)) from None
    has_secret = any(map(is_secret_setting, properties)) or "@" in properties.get(REGISTRY_URL, "")
    if UNIX and path.stat().st_mode & 0o077 and has_secret:
        raise Failed(f"{path} has a secret, and other users can access it: run chmod 600 on it")
    if not properties.get(SERVERS):
        raise Failed(f"{path} names no brokers: add {SERVERS}=HOST:PORT")
    return properties


def save(name: str, properties: Mapping[str, str]) -> None:
    _write(path_of(name), "".join(f"{escaped(key)}={escaped(value)}\n" for key, value in properties.items()))


def _write(path: Path, text: str) -> None:
    """Replace a file atomically, with one that only its owner can access."""
    import tempfile  # noqa: PLC0415 - start-up time

    from odradek.io.base.syncing import create_folder, publish  # noqa: PLC0415 - start-up time

    create_folder(path.parent, 0o700)
    with tempfile.TemporaryDirectory(dir=path.parent) as private:
        draft = Path(private, "draft")
        draft.touch(mode=0o600)
        draft.write_text(text, "utf-8", "surrogateescape")
        publish(draft, path)
