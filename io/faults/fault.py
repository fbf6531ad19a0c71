"""This module defines a fault that a test can inject: what happens, to which requests, and how often. It also has the
text in which a fault is sent to a node.

Invariant: a fault that `checked` returns can be applied.
"""

import json
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire.registry import APIS

KINDS = {
    "error": "reject the request with an error code",
    "clog": "delay the connection (also named delay)",
    "drop": "never answer; the connection closes much later",
    "reset": "close the connection instead of answering",
    "full": "reject writes as a node with a full disk does",
}
WAYS = ("in", "out")
"""The directions of a connection fault: "in" acts before the request is served, and "out" before its response is
sent."""

HANDSHAKES = (17, 18, 36)
WITH_PARTITIONS = (0, 1, 2, 8, 21, 23, 24, 28, 45, 47, 61)
WITH_TOPICS = (*WITH_PARTITIONS, 3, 19, 20, 37, 75)
KEYS = {api.name: key for key, api in APIS.items() if key not in HANDSHAKES}

DROP_MS = 600_000
MS_MAX = 3_600_000

SETTING = "testing.faults.enable"
CONTROL_CLIENT = "odradek-faults"
"""The client id to which no fault applies. Its requests for the loggers of a node set and list faults instead."""
EVERY_FAULT = "*"
CLEANING = "clean:"
"""The prefix of a name that requests a cleaning, and no fault. Its text is `TOPIC AFTER_MS`."""
AFTER_MS_MAX = 1000 * 366 * 86_400_000


class Fault(NamedTuple):
    """A `Fault` is one of `KINDS`, with the requests that it applies to. In `client_id`, `api`, `topic` and
    `partition`, None matches everything."""

    kind: str
    client_id: str | None = None
    api: str | None = None
    topic: str | None = None
    partition: int | None = None
    times: int | None = None
    """How many requests the fault strikes on each node; None for no limit."""
    error: str | None = None
    ms: int | None = None
    way: str | None = None

    def checked(self) -> Fault:
        """The validated fault, with defaults filled in and names in their canonical spelling. Raises ValueError."""
        self._check_types()
        kind = "clog" if self.kind == "delay" else self.kind
        if kind not in KINDS:
            raise ValueError(f"there is no fault {kind!r}: use one of {', '.join(KINDS)}")
        api = None if self.api is None else _named(self.api, list(KEYS), "an API, such as Produce or OffsetCommit")
        if self.partition is not None and self.topic is None:
            raise ValueError("a partition needs a topic")
        for what, value, keys in (("topic", self.topic, WITH_TOPICS), ("partition", self.partition, WITH_PARTITIONS)):
            if value is not None and api is not None and KEYS[api] not in keys:
                raise ValueError(f"{api} cannot be selected by {what}: leave that out")
        fault = self._replace(kind=kind, api=api)
        return fault._rejection() if kind in ("error", "full") else fault._blockage()

    def _check_types(self) -> None:
        bounds = {"partition": (0, 2**31 - 1), "times": (1, 2**31 - 1), "ms": (1, MS_MAX)}
        for name, value in self._asdict().items():
            if value is not None and name in bounds:
                minimum, maximum = bounds[name]
                if not isinstance(value, int) or not minimum <= value <= maximum:
                    raise ValueError(f"{name} must be a whole number from {minimum} to {maximum}")
            elif value is not None and (not isinstance(value, str) or len(value) > 255):
                raise ValueError(f"{name} must be a text of at most 255 characters")

    def _rejection(self) -> Fault:
        if self.ms is not None or self.way is not None:
            raise ValueError(f"the fault {self.kind} has no duration and no way: it lasts until it is removed")
        if self.kind == "full":
            if self.api not in (None, "Produce") or self.error not in (None, "KAFKA_STORAGE_ERROR"):
                raise ValueError("the fault full concerns only Produce, and has its own error")
            return self._replace(api="Produce", error="KAFKA_STORAGE_ERROR")
        if self.api is None or self.error is None:
            raise ValueError("the fault error needs an API and an error code")
        names = {str(int(code)): code.name for code in ErrorCode if code}
        what = "an error code, such as NOT_ENOUGH_REPLICAS or 19"
        return self._replace(error=_named(names.get(self.error, self.error), list(names.values()), what))

    def _blockage(self) -> Fault:
        if self.error is not None or self.way not in (None, *WAYS):
            raise ValueError(f"the fault {self.kind} has no error code, and its way is in or out")
        if self.kind == "clog" and self.ms is None:
            raise ValueError("a delay needs its duration in ms")
        return self._replace(way=self.way or "out", ms=self.ms or (DROP_MS if self.kind == "drop" else None))


def _named(text: str, names: list[str], what: str) -> str:
    def plain(name: str) -> str:
        return name.lower().replace("_", "").replace("-", "")

    matches = [name for name in names if plain(name) == plain(text)]
    if not matches:
        raise ValueError(f"{text!r} is not {what}")
    return matches[0]


def encoded(fault: Fault, hits: int = 0) -> str:
    return json.dumps([hits, fault._asdict()])


def decoded(text: str) -> tuple[Fault, int]:
    """Parse the text from `encoded` into the fault and its number of hits. Raises ValueError."""
    try:
        hits, fields = json.loads(text)
        return Fault(**fields).checked(), int(hits)
    except TypeError, OverflowError, RecursionError:
        raise ValueError("this is not the description of a fault") from None
