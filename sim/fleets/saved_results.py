"""This module stores the results of long computations in a folder, so that an interrupted `sim mutate` can resume.

Invariant: a stored result is used only for the same key and the same source of the core, the simulator and the
specifications.
"""

import pickle
from collections.abc import Callable
from concurrent.futures import Executor, Future
from hashlib import blake2b
from pathlib import Path

from odradek import core, sim, specs


class SavedResults:
    """Runs computations in a pool, unless `folder` has their results. Without a folder nothing is stored."""

    def __init__(self, pool: Executor, folder: Path | None) -> None:
        self._pool = pool
        self._folder = folder
        self._source_digest = b"" if folder is None else _source_digest()

    def submit[T](self, key: object, compute: Callable[[], T]) -> Future[T]:
        """Return the future result of a computation. The `repr` of `key` must identify it."""
        if self._folder is None:
            return self._pool.submit(compute)
        file = self._folder / f"{blake2b(self._source_digest + repr(key).encode(), digest_size=12).hexdigest()}.pickle"
        if not file.exists():
            return self._pool.submit(_compute_and_store, compute, file)
        stored: Future[T] = Future()
        stored.set_result(pickle.loads(file.read_bytes()))
        return stored


def _compute_and_store[T](compute: Callable[[], T], file: Path) -> T:
    result = compute()
    partial = file.with_suffix(".partial")
    partial.write_bytes(pickle.dumps(result))
    partial.replace(file)
    return result


def _source_digest() -> bytes:
    digest = blake2b()
    for package in (core, sim, specs):
        for path in sorted(Path(package.__path__[0]).rglob("*")):
            if path.suffix in (".py", ".tla"):
                digest.update(path.read_bytes())
    return digest.digest()
