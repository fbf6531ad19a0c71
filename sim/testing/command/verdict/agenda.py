"""The agenda of a campaign says which aimed faults it must try, and how far it has got.

Invariant: the shards of a test together perform the same sweeps and single runs as the whole test does. Each also
follows up what its own runs reveal, so two shards may try the same error path.
"""

from collections.abc import Sequence
from typing import NamedTuple


class Shard(NamedTuple):
    """This is the value of `--shard`: one of several jobs that take the runs of a test in turn."""

    number: int = 1
    """It counts from 1."""
    total: int = 1


class Agenda(NamedTuple):
    """The planned cells of a campaign, and their state. A *cell* is one aimed fault, and is identified by the seed of
    the run that has only this fault."""

    shard: Shard = Shard()
    planned: dict[int, str] = {}  # noqa: RUF012 - it is never changed
    """The name of each cell. Those of the error paths are added when all others have been tried."""
    tried: frozenset[int] = frozenset()
    """The cells that need no further run."""
    struck: frozenset[int] = frozenset()
    """The cells whose fault was seen to strike, in a run that has passed."""
    named: frozenset[int] = frozenset()
    """The cells that `--aim` or `--seed` has chosen. A pass needs each of them to strike."""
    needs_fault: bool = False
    """Whether a pass needs at least one fault that has struck, whether aimed or random."""
    of_other_shards: Sequence[str] = ()
    is_complete: bool = True
    """Whether all runs that a pass needs have ended. Further random seeds may follow."""

    @property
    def untried(self) -> dict[int, str]:
        """The planned cells that still need a run."""
        return {seed: name for seed, name in self.planned.items() if seed not in self.tried}

    @property
    def missed(self) -> dict[int, str]:
        """The planned cells whose moment has not come, even in a run of their own."""
        return {seed: name for seed, name in self.planned.items() if seed in self.tried and seed not in self.struck}
