"""The table of Kafka's other settings.  `tests/jvm/test_settings.py` compares it with Kafka."""

import subprocess
import sys

from odradek.core.config.broker import BROKER
from odradek.core.config.kafka import DESCRIBED_AS, UNIMPLEMENTED
from odradek.core.config.setting import ConfigType, canonical, default


def test_every_default_is_in_range_and_written_as_it_is_shown():
    for row in UNIMPLEMENTED.values():
        assert (default(row) is None) == (row.default is None)
        assert row.default is None or canonical(row, row.default) == row.default


def test_a_line_has_type_range_default_and_mode():
    row = UNIMPLEMENTED["remote.fetch.max.wait.ms"]
    assert (row.type, row.minimum, row.maximum, row.default, row.dynamic) == (ConfigType.INT, 1, None, "500", True)
    assert UNIMPLEMENTED["ssl.provider"].per_broker
    assert (UNIMPLEMENTED["ssl.provider"].default, UNIMPLEMENTED["kafka.metrics.reporters"].default) == (None, "")


def test_only_implemented_settings_are_described_in_another_way():
    assert DESCRIBED_AS.keys() <= BROKER.keys()


def test_a_node_starts_without_the_table():
    code = (
        "import sys, odradek.io.broker.serve as serve, odradek.core.node; serve.parse_broker({'num.partitions': '2'});"
        "print([name for name in ('kafka', 'foreign') if f'odradek.core.config.{name}' in sys.modules])"
    )
    assert subprocess.check_output([sys.executable, "-P", "-c", code], text=True, timeout=60) == "[]\n"
