"""The settings of brokers and topics, from the tables that the broker reads them with."""

import re
from collections.abc import Iterator, Mapping

from odradek.core.config import foreign, topic
from odradek.core.config.broker import BROKER, SINGLE_NODE_DEFAULTS
from odradek.core.config.setting import INT_MAX, LONG_MAX, Setting
from tests.docs.markdown import code, plain, table

OWN = re.compile(r" (?:(?:A setting of|Of) Odradek\.|(?:An Odradek|Odradek's own) setting\.|\(an Odradek setting\))")
"""The words in a setting's documentation that the page replaces by a mark."""
GROUP_BOUND = re.compile(r"(?:Smallest|Largest) \S+ of a group\.")


def parts() -> Iterator[str]:
    yield "# Settings"
    yield (
        "[Configuration](../operating/configuration.md) says where to set them, which value is used, and what happens "
        "to the settings of Kafka that are not listed here."
    )
    defaults = {name: default for name, row in topic.ACCEPTED.items() if (default := _broker_default(row))}
    bounds = [row for _, row in sorted(BROKER.items()) if GROUP_BOUND.fullmatch(row.documentation)]
    others = [row for _, row in sorted(BROKER.items()) if row not in (*defaults.values(), *bounds)]
    head = ("setting", "values", "default", "meaning")

    yield (
        "† marks Odradek's own settings. A *dynamic* setting can be changed while the broker runs, with "
        "`odradek broker alter` or an admin client. A setting marked *broker* or *controller* is read only by nodes "
        "with that role."
    )
    yield "## Broker settings"
    yield "Most topic defaults, such as `log.segment.bytes`, are listed with [their topic settings](#topic-settings)."
    yield table(head, [(_broker_name(row), _values(row), _default(row), _meaning(row)) for row in others])
    yield "### Limits on group settings"
    yield "`group.TYPE.min.NAME` and `group.TYPE.max.NAME` limit the corresponding setting of each group of that type."
    yield table(head[:3], [(_broker_name(row), _values(row), _default(row)) for row in bounds])
    yield "## Topic settings"
    yield (
        "Every topic setting can be changed at any time, with `odradek topic alter` or an admin client. A name under "
        "*default* is a dynamic broker setting."
    )
    rows = []
    for name, row in sorted(topic.ACCEPTED.items()):
        default = f"`{defaults[name].name}`, else {_default(defaults[name])}" if name in defaults else _default(row)
        rows.append((_name(row), _values(row), default, _meaning(row)))
    yield table(head, rows)
    yield "## Refused settings"
    yield _refused("broker setting", foreign.REFUSED)
    yield _refused("topic setting", topic.REFUSED)


def _broker_default(row: Setting) -> Setting | None:
    """The broker setting that is nothing but the default of this topic setting, and so needs no row of its own."""
    if not row.synonyms:
        return None
    default = BROKER[row.synonyms[0][0]]
    is_plain = default.dynamic and not default.read_by.value and not default.synonyms
    is_default = default.documentation.startswith(("Default of", "The default of"))
    return default if is_plain and is_default and _values(default) == _values(row) else None


def _name(row: Setting) -> str:
    return f"`{row.name}`" + ("†" if OWN.search(row.documentation) else "")


def _broker_name(row: Setting) -> str:
    marks = ", ".join(filter(None, ("dynamic" if row.dynamic else "", row.read_by.value)))
    return _name(row) + (f" *({marks})*" if marks else "")


def _meaning(row: Setting) -> str:
    """The documentation, without the sentences that the marks at the name replace."""
    return plain(OWN.sub("", row.documentation).replace(" Read by controllers.", ""))


def _values(row: Setting) -> str:
    if row.choices:
        return code(filter(None, row.choices))
    kind = row.type.name.lower()
    low = None if row.minimum in (-INT_MAX - 1, -LONG_MAX - 1) else row.minimum
    high = None if row.maximum in (INT_MAX, LONG_MAX) else row.maximum
    if low is not None and high is not None:
        return f"{kind}, {low} to {high}"
    return kind + ("" if low is None else f" ≥{low}") + ("" if high is None else f" ≤{high}")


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
