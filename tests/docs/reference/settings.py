"""The settings of brokers and topics, from the tables that the broker reads them with."""

from collections.abc import Iterator, Mapping

from odradek.core.config import foreign, topic
from odradek.core.config.broker import BROKER, SINGLE_NODE_DEFAULTS
from odradek.core.config.setting import INT_MAX, LONG_MAX, Setting
from tests.docs.markdown import code, plain, table


def parts() -> Iterator[str]:
    yield "# Settings"
    yield (
        "[Configuration](../operating/configuration.md) says where to set them, which value is used, and what happens "
        "to the settings of Kafka that are not listed here."
    )
    yield "## Broker settings"
    yield "A *dynamic* setting can be changed while the broker runs, with `odradek broker alter` or an admin client."
    yield "If a *role* is named, a node that lacks it warns that the setting in its file has no effect."
    yield table(
        ("setting", "values", "default", "dynamic", "role", "meaning"),
        [
            (
                f"`{name}`",
                _values(row),
                _default(row),
                "yes" if row.dynamic else "",
                row.read_by.value,
                plain(row.documentation),
            )
            for name, row in sorted(BROKER.items())
        ],
    )
    yield "## Topic settings"
    yield "Every topic setting can be changed at any time, with `odradek topic alter` or an admin client."
    yield table(
        ("setting", "values", "default", "meaning"),
        [
            (f"`{name}`", _values(row), _default(row), plain(row.documentation))
            for name, row in sorted((topic.ACCEPTED).items())
        ],
    )
    yield "## Refused settings"
    yield _refused("broker setting", foreign.REFUSED)
    yield _refused("topic setting", topic.REFUSED)


def _values(row: Setting) -> str:
    if row.choices:
        return code(filter(None, row.choices))
    kind = row.type.name.lower()
    low = None if row.minimum in (-INT_MAX - 1, -LONG_MAX - 1) else row.minimum
    high = None if row.maximum in (INT_MAX, LONG_MAX) else row.maximum
    if low is not None and high is not None:
        return f"{kind}, {low} to {high}"
    return kind + ("" if low is None else f", at least {low}") + ("" if high is None else f", at most {high}")


def _default(row: Setting) -> str:
    """The settings that are used in its place come before its own default."""
    places = [f"`{name}`" for name, _ in row.synonyms] + ([f"`{row.default}`"] if row.default else [])
    alone = f"; `{SINGLE_NODE_DEFAULTS[row.name]}` on a single node" if row.name in SINGLE_NODE_DEFAULTS else ""
    return ", else ".join(places) + alone


def _refused(kind: str, reasons: Mapping[str, str]) -> str:
    names: dict[str, list[str]] = {}
    for name, reason in sorted(reasons.items()):
        names.setdefault(reason, []).append(name)
    return table((kind, "why it is refused"), [(code(names[reason]), plain(reason)) for reason in names])
