"""Each Python under Wine imports this module at its start, as `sitecustomize`. Windows does not need it.

trio looks for layered socket providers with the control code SIO_BSP_HANDLE_SELECT, which Wine 8 lacks. Wine has no
such providers, so trio gets the base handle of a socket for every code.

Wine 8 also lacks CopyFile2, and a function that WMI needs. `shutil` and `platform` can do without them.

On a busy machine, Wine's server can keep the sockets of a process that is killed while it runs, so that its ports stay
taken. So a process is suspended first, and Wine gets a moment to complete its calls. It runs no more code of its own.

Under Wine, each call on a file is a round trip to Wine's server, and the imports of a node make thousands. So modules
come from the one file in which `wine.py` has packed their bytecode.
"""

import _winapi
import marshal
import mmap
import os
import sys
import time
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader


class PackedFinder:
    """An entry of `sys.meta_path` that finds the modules of the file that `Wine.pack_bytecode` has written."""

    def __init__(self, path):
        with open(path, "rb") as file:
            self._pack = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
        self._index = marshal.loads(self._pack[int.from_bytes(self._pack[-8:]) : -8])

    def find_spec(self, name, path, target=None):
        if name not in self._index:
            return None
        source, start, end = self._index[name]
        loader = SourceFileLoader(name, source)  # distlib accepts no subclass.
        loader.get_code = lambda _: marshal.loads(self._pack[start:end])
        spec = ModuleSpec(name, loader, origin=source)
        spec.has_location = True
        if source.endswith("__init__.py"):
            spec.submodule_search_locations = [os.path.dirname(source)]
        return spec


class TrioPatcher:
    """An entry of `sys.meta_path` that changes trio's event loop for Windows when that is imported."""

    def find_spec(self, name, path, target=None):
        if name != "trio._core._io_windows":
            return None
        spec = PathFinder.find_spec(name, path)
        execute = spec.loader.exec_module

        def execute_and_patch(module):
            execute(module)
            base_handle = module._get_underlying_socket
            module._get_underlying_socket = lambda sock, **_: base_handle(sock)

        spec.loader.exec_module = execute_and_patch
        return spec


def suspend_and_terminate(handle, exit_code, terminate=_winapi.TerminateProcess):
    import ctypes  # noqa: PLC0415 - few processes kill another

    ctypes.WinDLL("ntdll").NtSuspendProcess(ctypes.c_void_p(handle))
    time.sleep(1)
    terminate(handle, exit_code)


_winapi.TerminateProcess = suspend_and_terminate
del _winapi.CopyFile2
sys.modules["_wmi"] = None
sys.meta_path.insert(0, TrioPatcher())
if os.path.exists(pack := os.path.join(sys.prefix, "bytecode.pack")):
    sys.meta_path.insert(sys.meta_path.index(PathFinder), PackedFinder(pack))
