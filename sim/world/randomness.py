"""Each part of the simulation has its own random stream, derived from the seed and the part's name.

Invariant: a stream depends only on its seed and name, so removing one part or fault does not change what the others
draw.
"""

from collections.abc import Sequence
from hashlib import blake2b
from math import floor
from math import pow as power
from random import Random


def stream(seed: str, *names: str) -> Random:
    """Return the random generator of the part of the world that `names` identify."""
    digest = blake2b("\0".join((seed, *names)).encode(), digest_size=16).digest()
    return Random(int.from_bytes(digest, "big"))


def between(rng: Random, low: int, high: int) -> int:
    """Return a random integer from `low` to `high`, both included. It always takes one draw from `rng`."""
    return low + floor(rng.random() * (high - low + 1))


def chosen[T](rng: Random, choices: Sequence[T]) -> T:
    """Return a random element of `choices`. It always takes one draw from `rng`."""
    return choices[floor(rng.random() * len(choices))]


def skewed(rng: Random, low: int, high: int, count: int = 1) -> int:
    """Draw an integer from `low` to `high`, with small values far more likely, as latencies are. With `count`, the
    result is distributed as the maximum of `count` such values. Always one draw."""
    return low + floor(power(rng.random(), 4 / count) * (high - low))
