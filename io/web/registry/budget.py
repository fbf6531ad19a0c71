"""A budget limits the work that one request to the registry may cause. Work is counted in steps of about a microsecond.

The active budget is in a context variable, so parsers and checks call `spend` without passing a budget around.

Invariant: every loop over a client's schema or record calls `spend`, so it ends when its budget is empty or cancelled.
"""

from contextvars import ContextVar

from odradek.io.web.registry.errors import Code, RegistryError

STEPS_MAX = 8_000_000


class OverBudget(RegistryError):
    """The active budget is exhausted or cancelled.

    This is not an `InvalidSchema`: it says nothing about the schema that was being read, so it is never cached.
    """

    def __init__(self, steps_max: int) -> None:
        why = "use a smaller schema, fewer references or fewer versions"
        super().__init__(Code.BAD_SCHEMA, f"Invalid schema: it is too complex to handle in {steps_max} steps: {why}")


class Budget:
    """A number of steps that may be spent. `with budget.active():` charges the work of the current thread to it."""

    def __init__(self, steps_max: int | None = None) -> None:
        self.steps_max = STEPS_MAX if steps_max is None else steps_max
        self.spent = 0

    def active(self) -> _Activation:
        return _Activation(self)

    def cancel(self) -> None:
        """End the work at its next step.  Any thread may call this."""
        self.steps_max = -1


class _Activation:
    """The result of `Budget.active`. It is entered for each record, where `contextmanager` would be too slow."""

    def __init__(self, budget: Budget) -> None:
        self._budget = budget

    def __enter__(self) -> None:
        self._token = _ACTIVE.set(self._budget)

    def __exit__(self, *error: object) -> None:
        _ACTIVE.reset(self._token)


_ACTIVE: ContextVar[Budget | None] = ContextVar("budget", default=None)


def spend(steps: int = 1) -> None:
    """Charge steps to the active budget, and raise `OverBudget` if it is exceeded. Without an active budget, work is
    not counted."""
    if (budget := _ACTIVE.get()) is not None:
        budget.spent += steps
        if budget.spent > budget.steps_max:
            raise OverBudget(budget.steps_max)
