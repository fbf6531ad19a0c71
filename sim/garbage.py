"""This module sets up the garbage collector of a process that only runs simulations."""

import gc


def collect_seldom() -> None:
    """Make garbage collection rare: a run creates many objects and few cycles, and modules are never freed."""
    gc.freeze()
    gc.set_threshold(500_000, 2, 2)
