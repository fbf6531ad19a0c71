"""An envelope is a sample that has a key, a value and headers, in the JSON that `odradek consume` prints."""

from collections.abc import Collection

from odradek.io.tools.formats.jsonlines import parsed, record_of
from odradek.sim.testing.judging.model import Headers


def opened(sample: bytes, encoded_parts: Collection[str]) -> tuple[bytes | None, bytes | None, Headers]:
    """Return the key, the value and the headers of an envelope. Raises ValueError.

    Headers may also be one JSON object. A record that was printed with a schema has its original bytes too. They name
    a schema id of another registry, so they are left out for the `encoded_parts`, which the test encodes itself.
    """
    fields = parsed(sample, digits=True)
    if isinstance(fields, dict):
        for part in encoded_parts:
            fields.pop(f"{part}_original", None)
        if isinstance(fields.get("headers"), dict) and "payload" not in fields:
            fields["headers"] = [{"key": name, "value": value} for name, value in fields["headers"].items()]
    record = record_of(fields)
    return record.key, record.value, record.headers
