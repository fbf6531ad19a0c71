"""This module checks that the outputs with one key keep the order of their inputs. It needs no run to compare with.

Kafka orders only the records of one key. So two effects are compared if their inputs have the same topic and key, and
if they have the same key themselves. For a PUT or a DELETE, the path is that key. Duplicates do no harm as long as the
inputs also occur in their right order: 2, 1, 2 is a repetition after a failed write of 1, but 2, 1 is wrong.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from odradek.sim.testing.judging.fields import Fields
from odradek.sim.testing.judging.model import Difference, Input, Target
from odradek.sim.testing.judging.per_input import Content, PerInput, content_of
from odradek.sim.testing.observing.observed import WRONG_ORDER

KEY_BYTES_SHOWN: Final = 80


def wrong_orders(check: PerInput, effects: list[Fields], inputs: Mapping[int, Input]) -> Iterator[Difference]:
    """Yield a difference for each key of these `inputs` whose `effects` are out of order in their log."""
    sequences: dict[tuple[str, bytes, Content], list[int]] = {}
    for effect in effects:
        if key := _key_of(check.target, effect):
            for index in sorted(check.inputs_of(effect)):
                if (record := inputs.get(index)) and record.key is not None:
                    sequences.setdefault((record.topic, record.key, key), []).append(index)
    for sequence in sequences.values():
        if overtaking := _first_overtaking(sequence):
            earlier, later = (inputs[index] for index in overtaking)
            input_key = (later.key or b"")[:KEY_BYTES_SHOWN].decode(errors="backslashreplace")
            text = f"{check.target.name} breaks the order of the inputs with the key {input_key!r}"
            yield Difference(WRONG_ORDER, check.target, f"{text}: {later.text} has overtaken {earlier.text}")


def _key_of(target: Target, effect: Fields) -> Content:
    """Return what an effect replaces or follows in its target; empty if it has no key."""
    if not target.is_append_only:
        return ()
    if "path" in effect:
        return content_of(effect, ["path"]) if target.allows_duplicates else ()
    return content_of(effect, [path for path in effect if path.partition(".")[0] == "key"])


def _first_overtaking(sequence: list[int]) -> tuple[int, int] | None:
    """Return the first two inputs of which the later one never follows the earlier one; None if all are in order."""
    rest = iter(sequence)
    previous = -1
    for index in sorted(set(sequence)):
        if index not in rest:  # This advances `rest` to behind the index.
            return previous, index
        previous = index
    return None
