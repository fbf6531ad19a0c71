"""This module generates bytes that no client can predict, for nonces and the ids of tokens.

They are derived from a key, which comes from the operating system in production, and from the seed in the simulator.

Invariant: without the key, no output reveals anything about another.  That is not true of `random.Random`.
"""

import hmac
from random import Random


class Entropy:
    """This is a random generator whose outputs are the HMAC-SHA-256 of a counter."""

    __slots__ = ("_count", "_key")

    def __init__(self, key: bytes) -> None:
        assert len(key) >= 32, "the key is too short"
        self._key = key
        self._count = 0

    def draw(self) -> bytes:
        """The next 32 bytes."""
        self._count += 1
        return hmac.digest(self._key, b"%d" % self._count, "sha256")

    def nonce(self) -> str:
        """192 bits as printable text."""
        return self.draw()[:24].hex()

    def stream(self) -> Random:
        """Return a `Random` that is seeded with the next unpredictable bytes. Use it to generate one value only,
        because the outputs of a `Random` reveal its later outputs."""
        return Random(self.draw())
