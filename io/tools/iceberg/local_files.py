"""This module makes pyiceberg sync the files that it writes into a local directory.

Otherwise a power cut could leave a catalog that names empty files. Most catalogs write the table's metadata file inside
their commit, so the sync must be part of writing a file, and cannot be a step before the commit.
"""

from io import BufferedWriter, FileIO
from pathlib import Path

from pyiceberg.catalog import Catalog
from pyiceberg.io import PY_IO_IMPL, OutputStream
from pyiceberg.io.pyarrow import PyArrowFile, PyArrowFileIO

from odradek.io.base.syncing import create_folder, sync_file, sync_folders


def sync_if_local(catalog: Catalog, location: str) -> None:
    """If `location` is local, let the tables that the catalog loads or creates from now on sync their files. An object
    store needs no sync, and keeps the implementation that pyiceberg or the user has chosen for it."""
    if PyArrowFileIO.parse_location(location, catalog.properties)[0] == "file":
        catalog.properties[PY_IO_IMPL] = f"{__name__}.{SyncingFileIO.__name__}"


class SyncingFileIO(PyArrowFileIO):
    """pyiceberg's usual access to files, except that a local file is durable when it is closed."""

    def new_output(self, location: str) -> PyArrowFile:
        scheme, netloc, path = self.parse_location(location, self.properties)
        if scheme != "file":
            return super().new_output(location)
        return _LocalFile(location, path, self.fs_by_scheme(scheme, netloc))


class _LocalFile(PyArrowFile):
    def create(self, overwrite: bool = False) -> OutputStream:
        path = Path(self._path)
        create_folder(path.parent)
        return _SyncingStream(FileIO(path, "w" if overwrite else "x"))


class _SyncingStream(BufferedWriter):
    def close(self) -> None:
        if self.closed:
            return
        super().close()
        sync_file(Path(self.name))
        sync_folders(Path(self.name).parent)
