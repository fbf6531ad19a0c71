"""This module opens the object store that the settings name.

Invariant: no store is opened without the keys that `config.remote.check_store` demands, and opening sends no request.
"""

from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path

from odradek.core.config.remote import URL, bucket_address, check_store
from odradek.core.config.setting import ConfigError
from odradek.io.base.installer import install_command
from odradek.io.base.system_support import UNIX, not_ported
from odradek.io.broker.objects.directory import DirectoryStore
from odradek.io.broker.objects.store import ObjectStore


def open_store(properties: Mapping[str, str], timeout_ms: int, data_dir: str = "") -> ObjectStore:
    """Open the object store that the settings name. Raises `ConfigError`.

    A node passes its `data_dir`. In that case the directory of a `file://` store is created if it is missing.
    """
    if not UNIX:
        raise ConfigError(URL, not_ported("tiered storage"))
    check_store(properties)
    address = bucket_address(properties[URL])
    if address.scheme == "file":
        store = DirectoryStore(address.bucket)
        if data_dir and Path(address.bucket).resolve().is_relative_to(Path(data_dir).resolve()):
            raise ConfigError(URL, f"{address.bucket} is inside the data directory: name a directory elsewhere")
        try:
            if data_dir:
                store.create()
        except OSError as error:
            raise ConfigError(URL, f"cannot create the directory {address.bucket}: {error.strerror}") from None
        return store
    if not find_spec("obstore"):
        raise ConfigError(
            URL, f"{address.scheme}:// needs a package that is not installed: {install_command('tiering')}"
        )
    from odradek.io.broker.objects.cloud import CloudStore  # noqa: PLC0415 - an extra

    return CloudStore(address, properties, timeout_ms)
