"""The files of all traced services of one run."""

import os
import posix
import shutil
import stat
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property

from odradek.sim.testing.services.stage import WrittenFile
from odradek.sim.testing.traced.file_times import FileTimes, RealStatus
from odradek.sim.testing.traced.overlay import Overlay


class RunFiles:
    """This class holds the overlay of each instance, and the times of the files."""

    def __init__(self, home: str, wall_clock: Callable[[], int], system_texts: Callable[[], dict[bytes, str]]) -> None:
        """`system_texts` returns the files that replace those of the real machine, by their paths."""
        self._home = os.fsencode(os.path.realpath(home))
        self._folder = self._home + b".private"
        """Holds the upper directories. It lies beside the directory of the run, whose files a service may delete."""
        self._times = FileTimes(posix.stat(home).st_mtime_ns, wall_clock)
        self._system_texts = system_texts
        self._overlays: dict[str, Overlay] = {}
        self._prepared: Overlay | None = None
        """The files with which a new instance begins."""

    def overlay_of(self, instance: str, is_private: bool, prepares_others: bool) -> Overlay:
        """Return the files for a life of an instance. See `Launch.prepares_files` for `prepares_others`."""
        if instance not in self._overlays:
            os.makedirs(self._folder, exist_ok=True)
            upper = b"%s/%d" % (self._folder, len(self._overlays))
            overlay = self._overlays[instance] = Overlay(self._home, upper, self._times, is_private)
            overlay.system_files = self._system_files
            if is_private and self._prepared is not None:
                overlay.begin_as_copy_of(self._prepared)
        if prepares_others:
            self._prepared = self._overlays[instance]
        return self._overlays[instance]

    @cached_property
    def _system_files(self) -> dict[bytes, bytes]:
        """These are real files, so that `stat` and `open` agree. Otherwise libc takes the configuration of its resolver
        for changed, and reads it again for each look-up."""
        real_paths = {}
        for path, text in self._system_texts().items():
            real_paths[path] = os.path.join(self._folder, os.path.basename(path))
            with open(real_paths[path], "wb") as file:
                file.write(text.encode())
        return real_paths

    def written_since(self, wall_ns: int) -> list[WrittenFile]:
        """Return the regular files that an instance has written, created or renamed at or after this time."""
        written = []
        for instance, overlay in self._overlays.items():
            for real_path, status in (*_regular_files(overlay.upper), *_regular_files(self._home)):
                shown = self._times.shown(RealStatus.of(status), real_path)
                if shown.writer == instance and shown.changed_ns >= wall_ns:
                    written.append(WrittenFile(instance, os.fsdecode(overlay.seen(real_path)), os.fsdecode(real_path)))
        return sorted(written)

    def remove(self) -> None:
        shutil.rmtree(self._folder, ignore_errors=True)


def _regular_files(root: bytes) -> list[tuple[bytes, os.stat_result]]:
    files = []
    for folder, _, names in os.walk(root):
        for name in names:
            with suppress(OSError):  # A database server in the directory of the run may have removed it.
                path = os.path.join(folder, name)
                if stat.S_ISREG((status := posix.lstat(path)).st_mode):
                    files.append((path, status))
    return files
