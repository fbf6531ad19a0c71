"""This module has the form in which the client reports the results of a call about several items."""

from odradek.io.client.errors import ClientError
from odradek.io.client.missing import note


class Results[K, V](dict[K, V | ClientError]):
    """`Results` maps each item of a call to its value or its error. All calls report partial failure in this form.

    A successful change has the value None.  A call raises only if it could do nothing at all.
    """

    @property
    def succeeded(self) -> dict[K, V]:
        """The values of the items that have succeeded, for a caller that also looks at `errors`."""
        return {key: result for key, result in self.items() if not isinstance(result, ClientError)}

    @property
    def errors(self) -> dict[K, ClientError]:
        return {key: result for key, result in self.items() if isinstance(result, ClientError)}

    def available(self, subject: str) -> dict[K, V]:
        """Return the values of the items that have succeeded, and note each error as a missing part of the result.
        `subject` names that part, and may have `{}` for the item."""
        for key, error in self.errors.items():
            note(subject.format(key), error)
        return self.succeeded

    def available_or_raise(self, subject: str) -> dict[K, V]:
        """Like `available`, but raise the first error if no item has succeeded."""
        return self.available(subject) if self.succeeded else self.checked()

    def ignoring_errors(self, *, because: str) -> dict[K, V]:
        """Return the values of the items that have succeeded. `because` is the reason why the errors are harmless."""
        return self.succeeded

    def checked(self) -> dict[K, V]:
        """Return the values of all items, or raise the first error if there is one."""
        for error in self.errors.values():
            raise error
        return self.succeeded
