"""Settings as DescribeConfigs shows them: the value in force, its source, and the values that it overrides (KIP-133,
KIP-226).

Knows: the tables and the layers of settings.  Does not know: which clients may see them.
Invariant: the value of a sensitive setting is never shown, also not in a synonym.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import dropwhile
from typing import Final, NamedTuple

from odradek.core.config.authentication import row_of
from odradek.core.config.broker import ALONE
from odradek.core.config.foreign import CHANGEABLE, custom
from odradek.core.config.setting import Setting, as_text
from odradek.core.config.topic import IDLE
from odradek.core.configs import BROKER, TOPIC, BrokerConfig
from odradek.core.quorum.image import BROKER_RESOURCE, Image

TOPIC_CONFIG: Final = 1
DYNAMIC_BROKER_CONFIG: Final = 2
DYNAMIC_DEFAULT_BROKER_CONFIG: Final = 3
STATIC_BROKER_CONFIG: Final = 4
DEFAULT_CONFIG: Final = 5


class Synonym(NamedTuple):
    """One layer of a setting: the value there, and its source."""

    name: str
    value: str | None
    source: int


class DescribedSetting(NamedTuple):
    """One setting as shown.  The first of `synonyms` is the one in force."""

    name: str
    value: str | None
    source: int
    read_only: bool
    is_sensitive: bool
    type: int
    documentation: str
    synonyms: tuple[Synonym, ...]


def effective_topic(
    image: Image, config: BrokerConfig, overrides: Mapping[str, str], names: Collection[str] | None = None
) -> list[DescribedSetting]:
    """All settings of a topic with these overrides, by name; `config` has the broker's settings in force.  `names`:
    only these."""
    entries = []
    for row in _chosen({**IDLE, **TOPIC}, names):
        behind = BROKER[row.synonyms[0][0]] if row.synonyms else None
        own = [Synonym(row.name, overrides[row.name], TOPIC_CONFIG)] if row.name in overrides else []
        chain = _chain(image, config, behind) if behind else []
        value = overrides.get(row.name)
        if value is None:
            value = row.default if behind is None else as_text(getattr(config, behind.field))
        source = next((one.source for one in (*own, *chain)), DEFAULT_CONFIG)
        entries.append(_entry(row, value, source, own + _from(chain, behind), read_only=False))
    return entries


def effective_broker(
    image: Image, config: BrokerConfig, names: Collection[str] | None = None
) -> list[DescribedSetting]:
    """All settings of this broker, by name.  Settings that this broker does not implement are included if a client set
    them."""
    made = {**image.settings(BROKER_RESOURCE, ""), **image.settings(BROKER_RESOURCE, str(config.node_id))}
    entries = []
    of_listeners = {name: row for name in config.properties if (row := row_of(name))}
    for row in _chosen({**_foreign(made), **of_listeners, **BROKER}, names):
        synonyms = _from(_chain(image, config, row), row)
        source = synonyms[0].source if synonyms else DEFAULT_CONFIG
        entries.append(_entry(row, synonyms[0].value if synonyms else None, source, synonyms, not row.dynamic))
    return entries


def cluster_default(image: Image, names: Collection[str] | None = None) -> list[DescribedSetting]:
    """The dynamic settings for all brokers; only those that are set."""
    made = image.settings(BROKER_RESOURCE, "")
    rows = {**_foreign(made), **{name: BROKER[name] for name in made if name in BROKER}}
    source = DYNAMIC_DEFAULT_BROKER_CONFIG
    return [
        _entry(row, made[row.name], source, [Synonym(row.name, made[row.name], source)], read_only=False)
        for row in _chosen(rows, names)
    ]


def _foreign(made: Iterable[str]) -> dict[str, Setting]:
    """The rows of the given settings that this broker does not implement."""
    rows = {name: CHANGEABLE.get(name) or custom(name) for name in made if name not in BROKER}
    return {name: row for name, row in rows.items() if row is not None}


def _chosen(table: Mapping[str, Setting], names: Collection[str] | None) -> Iterable[Setting]:
    return [table[name] for name in sorted(table) if names is None or name in names]


def _chain(image: Image, config: BrokerConfig, row: Setting) -> list[Synonym]:
    """The values that a broker setting may come from: each name in its chain, each layer of it, the strongest first."""
    layers = (
        (DYNAMIC_BROKER_CONFIG, image.settings(BROKER_RESOURCE, str(config.node_id))),
        (DYNAMIC_DEFAULT_BROKER_CONFIG, image.settings(BROKER_RESOURCE, "")),
        (STATIC_BROKER_CONFIG, config.properties),
    )
    found = []
    for one in (row, *(BROKER[name] for name, _ in row.synonyms)):
        found += [Synonym(one.name, layer[one.name], source) for source, layer in layers if one.name in layer]
        standard = ALONE.get(one.name, one.default) if config.alone else one.default
        if standard is not None:
            found.append(Synonym(one.name, standard, DEFAULT_CONFIG))
    return found


def _from(chain: Sequence[Synonym], row: Setting | None) -> list[Synonym]:
    """The chain as clients see it: it begins with the setting itself, or is empty if that was never set."""
    return list(dropwhile(lambda one: row is None or one.name != row.name, chain))


def _entry(row: Setting, value: str | None, source: int, synonyms: list[Synonym], read_only: bool) -> DescribedSetting:
    if row.sensitive:
        value = None
        synonyms = [one._replace(value=None) for one in synonyms]
    return DescribedSetting(
        name=row.name,
        value=value,
        source=source,
        read_only=read_only,
        is_sensitive=row.sensitive,
        type=row.type,
        documentation=row.documentation,
        synonyms=tuple(synonyms),
    )
