"""This shim implements `kafka-configs.sh`: its options, and the settings of resources.

Quotas and SCRAM credentials are handled in `entities`.
"""

import argparse
import re
from functools import partial
from itertools import zip_longest

from odradek.io.base.errors import Usage
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.target import properties_in
from odradek.io.client import Client
from odradek.io.client.admin.configs import (
    BROKER,
    BROKER_LOGGER,
    CLIENT_METRICS,
    GROUP,
    TOPIC,
    ConfigEntry,
    change_configs,
    config_resources,
    describe_configs,
)
from odradek.io.client.admin.fenced import note_fenced
from odradek.io.client.admin.groups import list_groups
from odradek.io.client.errors import ClientError
from odradek.io.shims import entities
from odradek.io.shims.options import Options, all_topics, connect, covered_topics
from odradek.io.tools.destructive.settings import changing_settings
from odradek.io.tools.topics.retention import shortening

RESOURCES = {
    "topics": TOPIC,
    "brokers": BROKER,
    "broker-loggers": BROKER_LOGGER,
    "groups": GROUP,
    "client-metrics": CLIENT_METRICS,
}
DEFAULT = ""

_ENTRY = re.compile(r"\s*+([^=,\[\]\s]++)\s*+=\s*+(?:\[([^\]]*+)\]\s*+|([^,\[]*+))(?:,|\Z)")


def main(argv: list[str]) -> None:
    args = _options(argv)
    named = _named(args)
    values: dict[str, str | None] = {**properties_in(args.add_config_file)}
    for text in args.add_config:
        values |= added(text)
    values |= dict.fromkeys(key.strip() for text in args.delete_config for key in text.split(","))
    altering = args.action == "alter"
    if altering != bool(values) or (altering and None in named.values()):
        raise Usage("--alter needs --entity-name or --entity-default, and goes with --add-config or --delete-config")
    kind, name = next(iter(named.items()))
    with connect(args) as client:
        if not altering and kind in RESOURCES:
            _describe(client, kind, name, args.all)
        elif not altering:
            entities.describe(client, named)
        else:
            if kind in RESOURCES:
                _alter(client, RESOURCES[kind], name or DEFAULT, values)
            else:
                entities.alter(client, named, values)
            what = f"config for {kind[:-1]} {name}" if name else f"default config for {kind} in the cluster"
            print(f"Completed updating {what}.")


def added(text: str) -> dict[str, str]:
    """Parse a value of `--add-config`, such as `a=1,b=[x,y]`. The error does not repeat the text, which may have a
    password."""
    settings, at = {}, 0
    while at < len(text):
        entry = _ENTRY.match(text, at)
        if entry is None:
            raise Usage('Invalid entity config: use the format "key=val" or "key=[val1,val2]"')
        settings[entry[1]], at = (entry[2] or entry[3] or "").strip(), entry.end()
    return settings


def _options(argv: list[str]) -> argparse.Namespace:
    options = Options("kafka-configs", "Show and change settings, quotas and SCRAM credentials.")
    options.actions("describe alter")
    options.lists("entity-name add-config delete-config")
    options.values("add-config-file")
    options.flags("all force")
    add = options.add_argument
    add("--entity-type", action="append", default=[], choices=(*RESOURCES, *entities.TYPES))
    add("--entity-default", dest="entity_name", action="append_const", const=DEFAULT)
    for word in ("topic", "broker", "broker-logger", "group", "client-metrics", "user", "client", "ip"):
        add(f"--{word}", dest="short", action="append", default=[], type=partial(_short, word), metavar="NAME")
        if word in ("broker", "user", "client", "ip"):
            add(f"--{word}-defaults", dest="short", action="append_const", const=_short(word, DEFAULT))
    return options.parse_args(argv)


def _short(word: str, name: str) -> tuple[str, str]:
    return f"{word.removesuffix('s')}s", name


def _named(args: argparse.Namespace) -> dict[str, str | None]:
    """Return the entity name for each entity type in the options; None means all entities of the type."""
    pairs = [*zip_longest(args.entity_type, args.entity_name), *args.short]
    kinds = [kind for kind, _ in pairs]
    if None in kinds or (len(kinds) != 1 and sorted(kinds) != ["clients", "users"]):
        raise Usage("name one --entity-type with at most one name; only users and clients go together")
    return dict(pairs)


def _existing(client: Client, kind: str) -> list[str]:
    if kind == "topics":
        return list(all_topics(client))
    if kind == "client-metrics":
        return config_resources(client, CLIENT_METRICS)
    if kind == "groups":
        return sorted({*(group.name for group in list_groups(client)), *config_resources(client, GROUP)})
    live = client.nodes()
    note_fenced(client, live, "the settings of broker {}")
    return [*map(str, sorted(live)), *([DEFAULT] if kind == "brokers" else [])]


def _is_absent(client: Client, kind: str, name: str) -> bool:
    """Whether the entity is known not to exist. This is False if this client may not list the entities, or the broker
    cannot."""
    try:
        return name not in _existing(client, kind)
    except ClientError:
        return False


def _alter(client: Client, kind: int, name: str, values: dict[str, str | None]) -> None:
    loss = shortening(client, name, values) if kind == TOPIC else None
    step = changing_settings(client, kind, name, values, loss)
    change_configs(client, kind, name, values)
    announce(client, step)


def _settings(client: Client, kind: str, name: str | None) -> dict[str, list[ConfigEntry]]:
    """Read the settings of the named entity, or of all entities of the kind."""
    if kind == "topics" and name is None:
        coverage, topics = covered_topics(client)
        with coverage:
            configs = describe_configs(client, TOPIC, topics, synonyms=True)
            return {topic: configs[topic] for topic in coverage.remaining()}
    names = _existing(client, kind) if name is None else [name]
    return describe_configs(client, RESOURCES[kind], names, synonyms=True)


def _describe(client: Client, kind: str, name: str | None, everything: bool) -> None:
    if name and not everything and _is_absent(client, kind, name):
        print(f"The {kind[:-1]} '{name}' doesn't exist and doesn't have dynamic config.")
        return
    for entity, entries in _settings(client, kind, name).items():
        head = f"{'All' if everything else 'Dynamic'} configs for {kind[:-1]} {entity}"
        print(f"{head if entity else f'Default configs for {kind} in the cluster'} are:")
        for entry in entries:
            if everything or entry.own:
                synonyms = ", ".join(f"{source}:{key}={_java(value)}" for source, key, value in entry.synonyms)
                sensitive = str(entry.sensitive).lower()
                print(f"  {entry.name}={_java(entry.value)} sensitive={sensitive} synonyms={{{synonyms}}}")


def _java(value: str | None) -> str:
    return "null" if value is None else value
