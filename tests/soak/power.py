"""This module runs a broker whose machine can lose its power or have a full disk.

The broker's data is on a test file system (tests/powercut), which drops what no fsync covered.
Invariant: the broker is killed before the power fails, and nothing stays mounted when the block ends.
"""

import os
from typing import Any

from odradek.io.testing import Broker
from tests.powercut.mounted import Mounted

ENDLESS = 1 << 60


class PoweredBroker(Broker):
    def __init__(self, **settings: Any) -> None:
        """As a Broker.  Raises NotHere where no such file system can be mounted."""
        super().__init__(**settings)
        self.mounted = Mounted()

    @property
    def data_dir(self) -> str:
        return os.path.join(self.mounted.path, "data")

    def cut(self, mood: int) -> None:
        """The machine dies.  The mood says what happens to changes that no fsync covered: all of them are kept (0), or
        none (1), or each sector and each name by itself (2)."""
        self.kill()
        self.mounted.power(mood)

    def fill(self, room: int) -> None:
        """Only `room` bytes are left on its disk."""
        self.mounted.room(room)

    def close(self) -> None:
        try:
            super().close()
        finally:
            self.mounted.close()
