"""`python -m odradek.sim.canaries` checks that every planted bug still applies to the source. It runs no seed, so
`.ci/check` can afford it. The exit code is 1 if a change of the core has removed what a bug replaces."""

import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager

from odradek.sim.canaries import CANARIES, planted
from odradek.sim.canaries.relapses import RELAPSES, reverted


def stale_bugs() -> Iterator[str]:
    """Plant each canary and revert the fix of each trace, and yield a line for each that fails."""
    bugs: dict[str, AbstractContextManager[None]] = {f"canary {canary.id}": planted(canary) for canary in CANARIES}
    bugs |= {f"traces/{name}.json": reverted(relapse) for name, relapse in RELAPSES.items()}
    for name, bug in bugs.items():
        try:
            with bug:
                pass
        except (ValueError, SyntaxError, LookupError, AttributeError, ImportError) as error:
            yield f"{name}: {type(error).__name__}: {error}"


if __name__ == "__main__":
    if stale := list(stale_bugs()):
        sys.exit("\n".join(["These planted bugs no longer apply. Adapt them in sim/canaries/:", *stale]))
    print(f"All {len(CANARIES) + len(RELAPSES)} planted bugs apply.")
