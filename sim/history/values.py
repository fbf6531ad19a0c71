"""These values carry a checksum, which shows whether they were damaged or read from the wrong key.

A value has the form `key:process:counter:checksum`.

Invariant: `classify(key, drawn(key, ...))` is INTACT, and is not after any change of a single character.
"""

import zlib

INTACT, DAMAGED, STRAY, PLAIN = "intact", "damaged", "stray", "plain"


def drawn(key: str, process: str, counter: int) -> str:
    """Return a value for a workload, bound to its key. It is unique if (process, counter) is. `process` must not
    contain a colon."""
    body = f"{key}:{process}:{counter}"
    return f"{body}:{zlib.crc32(body.encode()):08x}"


def classify(key: str, value: object) -> str:
    """Classify a value as INTACT, DAMAGED (wrong checksum), STRAY (intact, but of another key), or PLAIN (not of this
    form)."""
    if not isinstance(value, str) or value.count(":") < 3:
        return PLAIN
    body, _, checksum = value.rpartition(":")
    if f"{zlib.crc32(body.encode('utf-8', 'surrogatepass')):08x}" != checksum:
        return DAMAGED
    return INTACT if body.rsplit(":", 2)[0] == key else STRAY
