"""The check of free space for tests and measurements that write gigabytes."""

import shutil


def lack_of_space(directory: str, needed_gb: float) -> str:
    """Return why the directory cannot take this many gigabytes, or "" if it can."""
    free_gb = shutil.disk_usage(directory).free / 1e9
    if free_gb >= needed_gb:
        return ""
    return f"{directory} has {free_gb:.0f} GB free, and {needed_gb:.0f} GB are needed: set TMPDIR to a larger disk"
