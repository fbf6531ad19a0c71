"""This program compiles Python modules into extension modules beside them.  `odradek compile` runs it in a folder that
has a copy of the sources.

    python mypyc_build.py FILE...

The modules form one *group* of mypyc: they share a library, in which they call each other and read each other's fields
directly.  Unlike the command `mypyc`, this program writes a C file for each module and compiles them on all cores.  A
single file would keep one core busy for all that time, and need gigabytes of memory.
"""

import os
import sys
from concurrent.futures import ThreadPoolExecutor

from mypyc.build import mypycify
from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

MYPY_OPTIONS = ("--config-file=", "--ignore-missing-imports", "--follow-imports=silent", "--warn-unreachable")
"""mypyc replaces code that mypy takes for unreachable with an exception, so such code must fail the build."""

JOBS_MAX = 8
"""The most C compilers that run at once.  A container may see all cores of its machine, but have little memory."""


class BuildInParallel(build_ext):  # type: ignore[misc]
    """This command compiles the C files of an extension in parallel.  Setuptools only does so for whole extensions."""

    def build_extension(self, extension: Extension) -> None:
        def compile_to_object(source: str) -> str:
            objects: list[str] = self.compiler.compile(
                [source],
                output_dir=self.build_temp,
                include_dirs=extension.include_dirs,
                extra_postargs=extension.extra_compile_args,
            )
            return objects[0]

        largest_first = sorted(extension.sources, key=os.path.getsize, reverse=True)
        with ThreadPoolExecutor(min(os.cpu_count() or 1, JOBS_MAX)) as pool:
            extension.extra_objects = list(pool.map(compile_to_object, largest_first))
        extension.sources = []
        super().build_extension(extension)


def build(files: list[str]) -> None:
    """Translate these files to C, and compile them.  MYPYC_OPT_LEVEL=0 builds faster, for tests."""
    extensions = mypycify(
        [*MYPY_OPTIONS, *files],
        opt_level=os.environ.get("MYPYC_OPT_LEVEL", "2"),
        debug_level=os.environ.get("MYPYC_DEBUG_LEVEL", "0"),
        multi_file=True,
    )
    setup(
        name="odradek",
        ext_modules=extensions,
        cmdclass={"build_ext": BuildInParallel},
        script_args=["--quiet", "build_ext", "--inplace"],
    )


if __name__ == "__main__":
    build(sys.argv[1:])
