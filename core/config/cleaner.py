"""This module defines the broker settings of log compaction, with Kafka's names and defaults.

Invariant: every value that an earlier release accepted and stored is still in range.
"""

from odradek.core.config.setting import LONG_MAX, ConfigType, Setting

_INT, _LONG, _DOUBLE = ConfigType.INT, ConfigType.LONG, ConfigType.DOUBLE


def _dynamic(name: str, kind: ConfigType, default: float | str, documentation: str) -> Setting:
    return Setting(f"log.cleaner.{name}", kind, str(default), documentation, 0, dynamic=True)


CLEANER = (
    Setting("log.cleaner.enable", ConfigType.BOOLEAN, "true", "Whether this node compacts its logs."),
    _dynamic("backoff.ms", _LONG, 15_000, "Milliseconds between two searches for a log to compact.")._replace(
        effective_range=(10, LONG_MAX)
    ),
    _dynamic("dedupe.buffer.size", _LONG, 134_217_728, "Bytes of the key map of one pass; a key takes 24.")._replace(
        effective_range=(0, 12 << 30)
    ),
    _dynamic("delete.retention.ms", _LONG, 86_400_000, "Default of the topic setting delete.retention.ms."),
    _dynamic(
        "io.buffer.load.factor", _DOUBLE, 0.9, "How full the key map may get; from 0.1 to 0.95 has an effect."
    )._replace(effective_range=(0.1, 0.95)),
    _dynamic("io.buffer.size", _INT, 524_288, "Bytes that compaction reads or writes at once."),
    _dynamic(
        "io.max.bytes.per.second",
        _DOUBLE,
        "1.7976931348623157E308",
        "Bytes per second that compaction may read and write together.",
    ),
    _dynamic("max.compaction.lag.ms", _LONG, LONG_MAX, "Default of the topic setting max.compaction.lag.ms."),
    _dynamic("min.cleanable.ratio", _DOUBLE, 0.5, "Default of the topic setting min.cleanable.dirty.ratio."),
    _dynamic("min.compaction.lag.ms", _LONG, 0, "Default of the topic setting min.compaction.lag.ms."),
)
