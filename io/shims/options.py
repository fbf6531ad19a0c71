"""This module has the conventions that Kafka's tools share: how they read options, connect, and name errors.

Invariant: as Kafka's tools do, a shim waits for a broker that is still starting.
"""

import argparse
import os
import re
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, NoReturn

from odradek.core.config.setting import ConfigError
from odradek.core.types import VERSION
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.quantities import FALSE_WORDS, BadValue, boolean
from odradek.io.base.repeated_options import warn_of_repeats
from odradek.io.base.runtime import monotonic
from odradek.io.base.text import shown
from odradek.io.base.words import unrecognized
from odradek.io.broker.startup.environment import client_login
from odradek.io.cli.shared import terminal
from odradek.io.cli.shared.listings import show_vanished
from odradek.io.cli.shared.target import CONFIG_VARIABLE, Choice, Target, properties_in, resolve
from odradek.io.cli.shared.terminal import int_range
from odradek.io.client import Client, Topic
from odradek.io.client.coverage import Coverage
from odradek.io.client.errors import NoBroker, ServerError, Unreachable
from odradek.io.client.tasks import sleep

INT = int_range(0, 2**31 - 1)
LONG = int_range(-(2**63), 2**63 - 1)
ADMIN_CLIENT = "adminclient-1"
CONNECT_AGAIN_S = 0.25
VERSION_TEXT = f"{VERSION} (Odradek)"

EXCEPTIONS = {
    "INVALID_CONFIG": "InvalidConfiguration",
    "MESSAGE_TOO_LARGE": "RecordTooLarge",
    "NON_EMPTY_GROUP": "GroupNotEmpty",
    "REQUEST_TIMED_OUT": "Timeout",
    "TOPIC_ALREADY_EXISTS": "TopicExists",
}
"""Maps Kafka error names to the names of Java's exceptions, without the suffix "Exception". It lists only the names
that cannot be derived from the error's name."""


class Options(argparse.ArgumentParser):
    """`Options` is an argument parser that accepts what Kafka's two parsers, jopt-simple and argparse4j, accept: one
    dash or two, `=` or a blank before a value, a value that begins with a dash, and abbreviations.

    `config` has further names for --command-config; it is None for a tool that does not connect to a cluster.
    """

    def __init__(self, tool: str, summary: str, config: Sequence[str] | None = ()) -> None:
        super().__init__(prog=f"{tool}.sh", description=summary, allow_abbrev=False)
        warn_of_repeats(self)
        self.ignores_strays = True
        """Whether words that belong to no option are ignored, as by jopt-simple. Otherwise they are an error, as in
        argparse4j."""
        self.add_argument("--version", action="version", version=VERSION_TEXT)
        if config is not None:
            self.add_argument("--bootstrap-server", "--bootstrap", "-b", dest="brokers", metavar="HOST:PORT")
            self.add_argument("--bootstrap-controller", dest="brokers", metavar="HOST:PORT")
            self.add_argument("--command-config", *config, metavar="FILE")
            self.refuse("zookeeper", "there is no ZooKeeper: use --bootstrap-server with the address of a broker")
            self.set_defaults(client_properties=[])

    def parse_args(self, args: Sequence[str], namespace: None = None) -> argparse.Namespace:  # type: ignore[override]
        parsed, rest = self.parse_known_args(list(self._spelled_out(args)))
        if rest and not self.ignores_strays:
            self.error(shown(unrecognized(rest, args, ()))[:200])
        if rest:
            print(f"WARN {len(rest)} word(s) belong to no option, and are ignored", file=sys.stderr)
        return parsed

    def _spelled_out(self, args: Sequence[str]) -> Iterator[str]:
        """Yield the arguments with each option rewritten as `--name` or `--name=value`, which argparse cannot
        misread."""
        known, words = self._option_string_actions, iter(args)
        for word in words:
            if word == "--":
                yield from (word, *words) if not self.ignores_strays else ()
            elif not word.startswith("-") or re.fullmatch("-[0-9]*", word):
                yield word
            else:
                name, value = self._option(word)
                if known[name].nargs is None and value is None:
                    value = next(words, None)
                if known[name].nargs == 0 and value not in (None, "true"):
                    self.error(f"{name} takes no value")
                yield name if value is None or known[name].nargs == 0 else f"{name}={value}"

    def _option(self, word: str) -> tuple[str, str | None]:
        known = self._option_string_actions
        given, equals, value = word.partition("=")
        names = [given] if given in known else completions(given if given[1:2] == "-" else f"-{given}", known)
        if len({known[name] for name in names}) == 1:
            return names[0], value if equals else None
        if word[:2] in known:
            return word[:2], word[2:]
        if names:
            self.error(f"{given} is ambiguous: it could be {', '.join(names)}")
        self.error(f"{shown(given.lstrip('-'))[:80]} is not a recognized option")

    def verbs(self, names: Collection[str]) -> None:
        """Add a required positional argument `verb`, which is one of these names or an abbreviation of one."""

        def whole(text: str) -> str:
            matches = completions(text, names)
            return matches[0] if len(matches) == 1 else text

        self.ignores_strays = False
        self.add_argument("verb", type=whole, choices=tuple(names))

    def refuse(self, names: str, reason: str) -> None:
        """Add options of Kafka's tool that are not supported. Using one is an error with this reason."""
        for name in names.split():
            self.add_argument(f"--{name}", nargs="?", const="", type=partial(_refuse, reason), help=argparse.SUPPRESS)

    def actions(self, names: str) -> argparse._MutuallyExclusiveGroup:
        """Add a flag for each of the blank-separated names. Exactly one must be given, and its name is stored in
        `action`."""
        group = self.add_mutually_exclusive_group(required=True)
        for name in names.split():
            group.add_argument(f"--{name}", dest="action", action="store_const", const=name)
        return group

    def flags(self, names: str) -> None:
        for name in names.split():
            self.add_argument(f"--{name}", action="store_true")

    def values(self, names: str, kind: Callable[[str], Any] = str, default: object = None) -> None:
        for name in names.split():
            self.add_argument(f"--{name}", type=kind, default=default, metavar="VALUE")

    def lists(self, names: str, kind: Callable[[str], Any] = str) -> None:
        """Add a repeatable option for each of the blank-separated names."""
        for name in names.split():
            self.add_argument(f"--{name}", type=kind, action="append", default=[], metavar="VALUE")

    def error(self, message: str) -> NoReturn:
        raise Usage(f"{self.prog}: {message} (see --help)")


def _refuse(reason: str, text: str) -> NoReturn:
    raise argparse.ArgumentTypeError(reason)


def completions(start: str, names: Collection[str]) -> list[str]:
    """Return the names that begin with the abbreviation `start`. If one of them is a prefix of all the others, only
    that one is returned."""
    matches = sorted(name for name in names if name.startswith(start))
    return matches[:1] if all(name.startswith(matches[0]) for name in matches) else matches


def required(args: argparse.Namespace, name: str) -> Any:
    """Return the value of an option that the chosen action needs. Raises `Usage` if the option is missing."""
    value = getattr(args, name.replace("-", "_"))
    if value is None or value == []:
        raise Usage(f'Missing required argument "[{name}]"')
    return value


def ids(text: str) -> list[int]:
    """A type for argparse: `1,2,3`."""
    return [INT(part) for part in text.split(",") if part.strip()]


def joined(values: Iterable[object]) -> str:
    return ",".join(map(str, values))


def is_enabled(properties: Mapping[str, str], name: str) -> bool:
    """Return a boolean property of a client, which is true by default. Raises `Failed`."""
    try:
        return boolean(name, properties.get(name, "true"))
    except BadValue as error:
        raise Failed(str(error)) from None


def is_switched_on(properties: Mapping[str, str], name: str) -> bool:
    """Return a switch of a formatter or a line reader. Kafka's tools take every value but `true` for false. So does
    this function, but with a warning if the value does not say so."""
    word = properties.get(name, "false").strip().lower()
    if word not in ("true", *FALSE_WORDS):
        print(f"WARN {name}={shown(word[:80])} counts as false: use true or false", file=sys.stderr)
    return word == "true"


def file_properties(args: argparse.Namespace) -> dict[str, str]:
    """The client properties of --command-config. The file is read once, so all parts of a tool see the same content."""
    if "file_properties" not in args:
        args.file_properties = properties_in(args.command_config)
    properties: dict[str, str] = args.file_properties
    return properties


def client_properties(args: argparse.Namespace) -> dict[str, str]:
    """The client properties of --command-config, overridden by those on the command line."""
    return file_properties(args) | dict(args.client_properties)


def connect(args: argparse.Namespace, client_id: str = ADMIN_CLIENT) -> Client:
    """Connect to the cluster of the options, and return the client. It waits for a broker for `default.api.timeout.ms`
    (a minute). An admin client also waits no longer for a quota; as in Kafka, a producer or a consumer does."""
    if not args.command_config:
        args.file_properties = properties_in(os.environ.get(CONFIG_VARIABLE))
    properties = client_properties(args)
    args.brokers = args.brokers or dict(args.client_properties).get("bootstrap.servers") or None
    args.target = _target(args)
    timeout_ms = properties.get("default.api.timeout.ms", "60000").strip()
    if args.target.is_default:
        raise Usage("--bootstrap-server must be specified")
    if not re.fullmatch("[0-9]{1,10}", timeout_ms):
        raise Failed(f"default.api.timeout.ms is {timeout_ms[:40]!r}: use a number")
    args.timeout, args.streams = int(timeout_ms) / 1000, True  # As in Kafka, it bounds each call.
    client = terminal.client(args)
    client.client_id = properties.get("client.id", client_id)
    if client_id == ADMIN_CLIENT:
        client.deadline.throttle_s_max = args.timeout
    deadline, warned = monotonic() + args.timeout, False
    while True:
        try:
            client.any()
            return client
        except NoBroker as error:
            why = error.with_advice(error.reason, None)
        except Unreachable as error:
            why = str(error)
        if monotonic() >= deadline:
            raise Failed(f"Timed out waiting for a node assignment: {why}")
        if not warned:
            print(f"WARN {why} Trying for {args.timeout:g} s.", file=sys.stderr)
        warned = True
        sleep(CONNECT_AGAIN_S)


def _target(args: argparse.Namespace) -> Target:
    """Resolve the tool's target. As in Kafka, a tool without `sasl.jaas.config` logs in with the JAAS file that
    KAFKA_OPTS names."""
    choice = Choice(args.brokers, file=args.command_config or None, properties=args.client_properties)
    target = resolve(choice._replace(file_content=file_properties(args), uses_profiles=False), os.environ)
    security = target.security
    has_login = security.get("sasl.jaas.config") or security.get("sasl.username")
    if has_login or "SASL" not in security.get("security.protocol", "").upper():
        return target
    try:
        login = client_login(security.get("sasl.mechanism", ""), os.environ)
    except ConfigError as error:
        raise Failed(f"{error.name}: {error.message}") from None
    return target if login is None else target._replace(security=security | {"sasl.jaas.config": login})


def all_topics(client: Client, exclude_internal: bool = False) -> dict[str, Topic]:
    """All topics of the cluster, sorted by name."""
    topics = client.retry(lambda: client.cluster(None)).topics
    return {name: topics[name] for name in sorted(topics) if not (exclude_internal and topics[name].internal)}


def covered_topics(client: Client, exclude_internal: bool = False) -> tuple[Coverage, dict[str, Topic]]:
    """List all topics like `all_topics`, with a coverage that warns of those that vanish."""
    coverage = Coverage(client, report=show_vanished)
    topics = sorted(coverage.listing.topics.items())
    return coverage, {name: topic for name, topic in topics if not (exclude_internal and topic.internal)}


def unnamed(topics: Iterable[str], expressions: Iterable[str | None]) -> list[str]:
    """Return the topics whose names are not spelled out in these values of `--topic`."""
    named = {name.strip(" '\"") for expression in expressions for name in re.split("[,|]", expression or "")}
    return [name for name in topics if name not in named]


def matching(topics: dict[str, Topic], expression: str | None) -> dict[str, Topic]:
    """Return the topics whose names match a value of `--topic`. As in Kafka, that is a regular expression in which a
    comma means `|`."""
    if expression is None:
        return topics
    try:
        pattern = re.compile(expression.replace(",", "|").replace(" ", "").strip("'\""))
    except (re.error, OverflowError) as error:
        raise Usage(f"{expression} is an invalid regex: {error}") from None
    return {name: topic for name, topic in topics.items() if pattern.fullmatch(name)}


def cause(error: Exception) -> str:
    """The text of an error, with the name of Java's exception, which scripts grep."""
    if not isinstance(error, ServerError):
        return str(error)
    plain = error.code.name.removesuffix("_FAILED").removesuffix("_EXCEPTION").title().replace("_", "")
    return f"org.apache.kafka.common.errors.{EXCEPTIONS.get(error.code.name, plain)}Exception: {error}"
