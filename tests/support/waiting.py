"""The function with which tests wait in real time for something that another thread or process does."""

import time
from collections.abc import Callable

BOUND_S = 180
"""The bound only keeps a broken program from hanging the tests.  It is generous, for the sake of busy machines."""


class WaitFailed(AssertionError):
    """What a test waited for has not happened within the bound."""


def wait_until[Result](
    look: Callable[[], Result],
    what: str,
    pause_s: float = 0.1,
    *,
    accept: Callable[[Result], object] = bool,
    ignoring: type[Exception] | tuple[type[Exception], ...] = ConnectionError,
    details: Callable[[], object] | None = None,
    bound_s: float = BOUND_S,
) -> Result:
    """Call `look` until `accept` accepts its result, and return that result.  By default, it accepts any true one.

    `what` completes the sentence "waited for ...".  An error of the types in `ignoring` means "not yet"; the default
    suits a server that does not listen yet.  After `bound_s`, raise `WaitFailed` with `what`, the last result or
    error, and the result of `details`, such as a node's log.  Pass a `bound_s` only for work that takes minutes.
    """
    __tracebackhide__ = True
    deadline = time.monotonic() + bound_s
    while True:
        is_last_look = time.monotonic() >= deadline  # This process may itself have stood still until the deadline.
        try:
            found = look()
        except ignoring as error:
            last: object = error
        else:
            if accept(found):
                return found
            last = found
        if is_last_look:
            message = f"waited {bound_s} s for {what}; the last result was {last!r}"
            raise WaitFailed(f"{message}\n{details()}" if details else message)
        time.sleep(pause_s)
