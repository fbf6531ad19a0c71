"""How a long operation reports to its caller: a tool prints nothing itself."""

from typing import Protocol


class Reporter(Protocol):
    """The receiver of a tool's messages for the user. `visible` is False if `show` has no effect, so that the caller
    need not compute its text."""

    visible: bool

    def show(self, text: str) -> None:
        """Replace the line that says what is going on; "" removes it."""

    def say(self, text: str) -> None:
        """Report a result."""

    def warn_harmless(self, text: str) -> None:
        """Report something that leaves the result right. A gap or a wrong result must also fail the operation."""


class Tally(Protocol):
    """Counts the records that were copied."""

    def add(self, records: int, size: int) -> None:
        """Count records and their bytes."""

    def end(self) -> None:
        """Report that no more records follow."""
