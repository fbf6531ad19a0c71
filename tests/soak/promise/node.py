"""This program runs `odradek serve` on a machine whose disk and clock misbehave while certain files exist.

    python node.py FOLDER serve OPTION...

In FOLDER, the file `hung` keeps every sync from returning, `failing` lets every sync fail, and `ahead` or `behind`
moves the wall clock by a year.
"""

import errno
import os
import runpy
import sys
import time

YEAR_NS = 365 * 86_400 * 10**9


def misbehave(folder):
    """Replace the functions through which this process syncs files and reads the wall clock."""

    def is_on(name):
        return os.access(f"{folder}/{name}", os.F_OK)

    def faulty(true_sync):
        def sync(descriptor):
            while is_on("hung"):
                time.sleep(0.2)
            if is_on("failing"):
                raise OSError(errno.EIO, os.strerror(errno.EIO))
            true_sync(descriptor)

        return sync

    true_time_ns = time.time_ns
    os.fsync = faulty(os.fsync)
    os.fdatasync = faulty(os.fdatasync)
    time.time_ns = lambda: true_time_ns() + (is_on("ahead") - is_on("behind")) * YEAR_NS
    time.time = lambda: time.time_ns() / 1e9


if __name__ == "__main__":
    misbehave(sys.argv.pop(1))
    runpy.run_module("odradek.io.main", run_name="__main__")
