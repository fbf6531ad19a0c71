"""This module keeps the earlier states of each node, to check actions that are caused by delayed messages.

The specifications have no network: an action reads the state of a message's sender directly. So an action is checked
with the receiver in its current state, and the sender in the state that it had when it sent the message. `host.sent`
identifies the sender and that step.

Invariant: a stored state is never changed.
"""

from bisect import bisect_right
from collections.abc import Hashable


class Past[Kept]:
    """This class stores the history of each host's states, indexed by the step of the simulation."""

    def __init__(self) -> None:
        self._steps: dict[Hashable, list[int]] = {}
        self._states: dict[Hashable, list[Kept]] = {}

    def keep(self, name: Hashable, step: int, state: Kept) -> None:
        """Store the state that the host `name` has from this step on."""
        states = self._states.setdefault(name, [])
        if states and states[-1] is state:
            return
        self._steps.setdefault(name, []).append(step)
        states.append(state)

    def at(self, name: Hashable, step: int) -> Kept | None:
        """Returns the state of the host after this step, or None if no state had been stored by then."""
        index = bisect_right(self._steps.get(name, []), step)
        return self._states[name][index - 1] if index else None
