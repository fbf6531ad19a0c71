"""The text format of Prometheus (version 0.0.4), for tools that write their whole page at once.

A broker writes its page in short steps instead (`io/broker/metrics/exposition.py`).
"""

from collections.abc import Iterable

from odradek.io.broker.metrics.exposition import ESCAPES

Sample = tuple[str, float]
"""The labels of a series, as `labels` writes them or empty, and its value."""


def labels(**values: object) -> str:
    """Labels with escaped values, without the braces around them.  Two results can be joined with a comma."""
    return ",".join(f'{name}="{str(value).translate(ESCAPES)}"' for name, value in values.items())


def family(name: str, help_text: str, samples: Iterable[Sample], metric_type: str = "gauge") -> str:
    """The lines of one metric.  A metric without samples has none, not even its help."""
    lines = [f"{name}{{{labelled}}} {value}\n" if labelled else f"{name} {value}\n" for labelled, value in samples]
    return f"# HELP {name} {help_text}\n# TYPE {name} {metric_type}\n{''.join(lines)}" if lines else ""
