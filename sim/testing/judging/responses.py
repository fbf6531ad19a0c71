"""This module recognises a request that was refused in the body of its response, as GraphQL does with the status 200.

The *shape* of a response is its fields, and the values of those that never vary without faults. A response has another
shape if it adds an error, or if it lacks a part of the usual one and has something in its place. One that only lacks a
field has refused nothing, and neither has one that only adds another field, or promises to do the work later.
"""

import re
from collections.abc import Sequence
from typing import Final

from odradek.sim.testing.judging.fields import Fields, field_label
from odradek.sim.testing.judging.summaries import UNDER_WAY, constants_of, meanings

ERROR_NAME: Final = re.compile(r"error|exception", re.IGNORECASE)


class Shape:
    """What the usual `responses` to one step have in common."""

    def __init__(self, responses: Sequence[Fields]) -> None:
        self.known = {path for fields in responses for path in fields}
        self.required = self.known.intersection(*responses)
        self.constants = constants_of(responses)

    def refusal_in(self, response: Fields) -> str:
        """Return the name of the field with which a response departs from this shape, such as `errors`; else empty."""
        added = [path for path in response if path not in self.known and ".word " not in path]
        changed = [path for path, value in self.constants.items() if set(response.get(path, [value])) != {value}]
        if errors := list(filter(ERROR_NAME.search, added)):
            return field_label(min(errors)).partition(".")[0]
        lacks_something = changed or not self.known or not self.required <= response.keys()
        if not (lacks_something and (added or changed)):
            return ""
        words = meanings((path, response[path][0].lower()) for path in (*changed, *added))
        if any(UNDER_WAY.search(word) for word in words if " " not in word):
            return ""
        return f"another {field_label(min(changed))}" if changed else field_label(min(added)).partition(".")[0]
