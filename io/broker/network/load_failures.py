"""This module keeps track of the certificates, keys and passwords that a running node fails to load again.

The node goes on with their last good version, but its next start would fail, so the health check must know of them. A
renewal often replaces a key and a certificate a moment apart, and in between they do not belong together. So a failure
counts only when it has lasted for some seconds.

Invariant: there is at most one failure for each source, and a successful load ends it.
"""

from typing import NamedTuple

from odradek.core.config.setting import ConfigError
from odradek.core.events import LoadsFailing
from odradek.io.base.oauth import ProviderUnavailable

SETTLE_S = 8.0
"""For how long the loads of a source must have failed before that is reported."""
REASON_CHARS_MAX = 500


class NeedsRestart(ConfigError):
    """Files are valid, so that a node would start with them, but a running node may not change to them."""


class LoadFailure(NamedTuple):
    """The latest error of a source whose loads have failed since the monotonic time `since_s`."""

    listener: str
    error: ConfigError
    since_s: float


class LoadFailures:
    """The sources of one node whose last load has failed. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._failures: dict[object, LoadFailure] = {}
        self._reported = LoadsFailing()

    def failed(self, source: object, listener: str, error: ConfigError, now_s: float) -> None:
        earlier = self._failures.get(source)
        self._failures[source] = LoadFailure(listener, error, now_s if earlier is None else earlier.since_s)

    def loaded(self, source: object) -> None:
        self._failures.pop(source, None)

    def lasting_error(self, source: object, now_s: float) -> ConfigError | None:
        """Return the latest error of a source, if its loads have failed for `SETTLE_S`."""
        failure = self._failures.get(source)
        return failure.error if failure is not None and now_s - failure.since_s >= SETTLE_S else None

    def changed_report(self, now_s: float) -> LoadsFailing | None:
        """Return the event with the lasting failures that would stop a start, or None if the node knows them already.
        A node starts without its identity provider, so an outage of the provider is not among them."""
        failures = [
            (listener, error.name, error.message[:REASON_CHARS_MAX])
            for source, (listener, error, _) in self._failures.items()
            if self.lasting_error(source, now_s) and not isinstance(error, NeedsRestart | ProviderUnavailable)
        ]
        report = LoadsFailing(tuple(failures))
        if report == self._reported:
            return None
        self._reported = report
        return report
