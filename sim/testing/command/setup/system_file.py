"""This module reads a system file: the YAML that describes services, stores, topics and inputs for `sim service`.

    services:
      orders:
        command: java -jar orders.jar
        environment: {DATABASE: postgresql://shop@db/shop}
    inputs:
      - post: http://orders:8080/orders
        records: orders.jsonl

Most fields are options of the command line, and are checked by that option's own declaration. So a new option is a
field of the file too. The exceptions are `command` and `depends_on` from Docker Compose, `samples`, `steps`, `before`,
and the fields of stores and topics. An option at the top of the file applies to all services and inputs, and one on the
command line overrides the whole file.
"""

import argparse
import os
import re
import shlex
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final

from odradek.io.tools.apply.fields import Fields, quoted
from odradek.io.tools.apply.yaml_file import read_documents
from odradek.io.tools.formats.jsonlines import BadLine
from odradek.sim.service_options import INPUT, SERVICE, STORE_FIELDS, Url, add_service_options
from odradek.sim.testing.command.setup.compose import (
    as_text,
    dependencies_of,
    environment_of,
    healthy_dependencies_of,
    resolved,
    texts_of,
    variables_from_env_file,
)
from odradek.sim.testing.command.setup.samples import read_text
from odradek.sim.testing.command.setup.steps import StepReader, names_in, names_kept_by, step_to, steps_before
from odradek.sim.testing.command.setup.system import Source, System, sources_of
from odradek.sim.testing.judging.model import Role, Step, Topic, main_step
from odradek.sim.testing.stores.description import parse_url

SECTIONS: Final = ("services", "stores", "topics", "before", "inputs")
COMPOSE_NAMES: Final = {"environment": "env", "scale": "instances", "headers": "header"}
"""Further names of fields, mostly those of a compose file, each with the option that it stands for."""
FOR_CONTAINERS: Final = ("image", "build", "ports", "volumes", "networks")
ROLES: Final = tuple(role.value for role in Role)
"""The roles that a topic can have. Each is the name of an option that takes the topic."""
HOST_NAME: Final = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,62}")
HOST_OF_ADDRESS: Final = re.compile(r"\s*(?:[\w:+]+://)?(?:[^/=]*@)?([\w.-]+)")
PARTITIONS_MAX: Final = 1000


def read_system(path: str, words: list[str]) -> System:
    """Read a system file. The caller must have changed to its directory, because all paths in it are relative to that.
    `words` are the arguments of `sim service`. Raises ValueError."""
    try:
        text = read_text(os.path.basename(path))
        documents = [top for _, top in read_documents(text) if top is not None]
        if len(documents) != 1 or not isinstance(documents[0], Fields):
            raise BadLine("a system file is one YAML mapping, with the fields services and inputs", 1)
        return _Reader(words).system(documents[0])._replace(env_file=variables_from_env_file(text))
    except BadLine as error:
        raise ValueError(f"{path}, line {error.line}: {error}") from None


class _Reader:
    """A reader turns the fields of one file into options. Its methods raise `BadLine`."""

    def __init__(self, words: list[str]) -> None:
        self._words = words
        self._steps = StepReader()
        self._parser = argparse.ArgumentParser()
        add_service_options(self._parser)
        self._actions: dict[str, argparse.Action] = {}
        """The declaration of each option, by its name without the dashes."""
        self._groups: dict[str | None, list[str]] = {}
        """The names of the options, by the title of their group."""
        for group in self._parser._action_groups:
            for action in group._group_actions:
                if action.option_strings and action.dest != "help":
                    name = action.option_strings[-1].removeprefix("--")
                    self._actions[name] = action
                    self._groups.setdefault(group.title, []).append(name)

    def system(self, top: Fields) -> System:
        shared = self._parser.parse_args(["-"])  # A dummy entry point gives the defaults of all options.
        self._apply(top, "the file", list(self._actions), SECTIONS, shared)
        stores = {name: _store(name, fields) for name, fields in _entries(top, "stores").items()}
        partitions = self._with_command_line(shared).partitions
        topics = {
            name: self._topic(name, fields, partitions, shared) for name, fields in _entries(top, "topics").items()
        }
        described = _entries(top, "services")
        if not described:
            raise top.error("services", 'the file needs "services", each with a name and a command')
        options = self._with_command_line(shared)
        order = _start_order(top, described, _provided_hosts(options, stores))
        services = {name: self._service(name, described[name], shared) for name in order}
        before = steps_before(top, [], options.header)
        return System(options, services, self._sources(top, shared, before), topics, stores, before)

    def _with_command_line(self, options: argparse.Namespace) -> argparse.Namespace:
        """Return a copy of options from the file, in which those of the command line take precedence."""
        return self._parser.parse_args(self._words, argparse.Namespace(**vars(options)))

    def _service(self, name: str, fields: Fields, shared: argparse.Namespace) -> argparse.Namespace:
        if not HOST_NAME.fullmatch(name):
            raise BadLine(f"{quoted(name)} cannot be a host name: begin with a letter, and use no blank", fields.line)
        for field in FOR_CONTAINERS:
            if field in fields:
                advice = (
                    'give the "command" that starts it on this computer; other services use its name as a host name'
                )
                raise fields.error(field, f'a service runs without a container, so it has no "{field}": {advice}')
        options = argparse.Namespace(**vars(shared))
        self._apply(fields, "a service", self._groups[SERVICE], ("command", "depends_on"), options)
        options = self._with_command_line(options)
        words = texts_of(fields, "command")
        if not isinstance(fields["command"], list):
            try:
                words = shlex.split(words[0])
            except ValueError as error:
                raise fields.error("command", f"the command cannot be split into words: {error}") from None
        if not words:
            raise fields.error("command", "the command is empty")
        options.entry_point = words
        options.healthy_dependencies = healthy_dependencies_of(fields)
        return options

    def _topic(self, name: str, fields: Fields, partitions: int, shared: argparse.Namespace) -> Topic:
        fields.check_names("a topic", "partitions", "config", "role")
        if "role" in fields:
            if (role := fields.text("role")) not in ROLES:
                raise fields.error("role", f"there is no role {quoted(role)}: use {', '.join(ROLES)}")
            # `role: output` acts like `--output NAME` at the top of the file.
            self._actions[role](self._parser, shared, name)
        settings = fields.mapping("config") if fields.get("config") is not None else Fields(fields.line)
        if "partitions" in fields:
            partitions = fields.integer("partitions", 1, PARTITIONS_MAX)
        return Topic(partitions, {setting: settings.text(setting) for setting in settings})

    def _sources(self, top: Fields, shared: argparse.Namespace, before: list[Step]) -> list[Source]:
        entries = top.get("inputs", [])
        if not isinstance(entries, list) or not all(isinstance(entry, Fields) for entry in entries):
            beginnings = '"- topic:", "- post:", "- table:" or "- steps:"'
            raise top.error("inputs", f'"inputs" needs a list, whose entries begin with {beginnings}')
        options = self._with_command_line(shared)
        sources = sources_of(options) if options.topic or options.records or not entries else []
        for fields in sorted(entries, key=lambda fields: "steps" in fields):  # Plain requests keep their routes.
            source = self._source(fields, shared, before)
            if any(source.destination == other.destination for other in sources):
                raise BadLine(f"{source.destination} has an input already: put all its samples there", fields.line)
            sources.append(source)
        return sources

    def _source(self, fields: Fields, shared: argparse.Namespace, shared_before: list[Step]) -> Source:
        own = argparse.Namespace(**vars(shared) | {"topic": [], "records": []})
        if "steps" in fields:
            self._apply(fields, "an input with steps", ["count", "header", "retries"], ("steps", "before"), own)
            options = self._with_command_line(own)
            before = steps_before(fields, shared_before, options.header)
            steps = self._steps.steps(fields, "steps", [*shared_before, *before], options.header)
            return Source(Url(main_step(steps).route), f"the steps in line {fields.line}", [], options, steps, before)
        self._apply(fields, "an input", self._groups[INPUT], ("samples", "steps", "before"), own)
        source = self._source_of_samples(fields, own)
        before = steps_before(fields, shared_before, source.options.header)
        if isinstance(source.destination, Url):
            self._steps.reserve(step_to(source.options.method, source.destination, b"", ()).route)
        elif before:
            raise fields.error("before", 'only requests have a "before" of their own: move it to the top of the file')
        elif kept := names_in(*source.samples) & names_kept_by(shared_before):
            raise BadLine(f"only a request can use the kept value {{{min(kept)}}}, and not a record", fields.line)
        return source._replace(before=before)

    def _source_of_samples(self, fields: Fields, own: argparse.Namespace) -> Source:
        has_one_destination = len(own.topic) == 1  # The values of `post` and `table` are in that list too.
        if not has_one_destination or len(own.records) + ("samples" in fields) != 1:
            text = 'an input needs one "topic", "post" or "table", and either "records" or "samples"'
            raise BadLine(text, fields.line)
        options = self._with_command_line(own)
        options.topic = own.topic
        options.records = own.records
        if own.records:
            return sources_of(options)[0]
        items = fields["samples"]
        if not isinstance(items, list) or not items:
            raise fields.error("samples", '"samples" needs a list of one or more texts or mappings')
        samples = [as_text(resolved(item, has_variables=False)).encode(errors="replace") for item in items]
        return Source(own.topic[0], f"the samples in line {fields.lines['samples']}", samples, options)

    def _apply(
        self, fields: Fields, what: str, names: list[str], others: tuple[str, ...], options: argparse.Namespace
    ) -> None:
        """Set the options that `fields` has. Only the options `names` and the fields `others` are allowed there."""
        spellings = {name: name for name in names}
        spellings |= {alias: name for alias, name in COMPOSE_NAMES.items() if name in names}
        known = [*others, *spellings]
        spellings |= {name.replace("-", "_"): name for name in names}
        # As in a compose file, a field whose name begins with `x-` only holds an anchor.
        unknown = [field for field in fields if field not in spellings and not field.startswith("x-")]
        for field in unknown:  # `check_names` raises the error, with a suggestion.
            Fields(fields.lines[field], [(field, None)]).check_names(what, *known)
        for field in fields:
            if field in spellings:
                self._set(spellings[field], fields, field, options)

    def _set(self, name: str, fields: Fields, field: str, options: argparse.Namespace) -> None:
        """Give the value of a field to the option `name`, as if the command line had it."""
        action = self._actions[name]
        if action.nargs == 0:
            setattr(options, action.dest, fields.boolean(field))
            return
        texts = environment_of(fields, field) if name == "env" else texts_of(fields, field)
        if not isinstance(action, argparse._AppendAction) and isinstance(fields[field], list):
            texts = [shlex.join(texts) if action.metavar == "COMMAND" else ",".join(texts)]
        for text in texts:
            if action.choices and text not in action.choices:
                raise fields.error(field, f'"{field}" is one of {", ".join(action.choices)}, not {quoted(text)}')
            try:
                value: Any = action.type(text) if callable(action.type) else text
                action(self._parser, options, value)
            except (ValueError, argparse.ArgumentTypeError) as error:
                raise fields.error(field, f'"{field}": {error}') from None


def _store(name: str, fields: Fields) -> dict[str, str]:
    """Return the fields of a store as the command line would have them."""
    if not HOST_NAME.fullmatch(name):
        raise BadLine(
            f"{quoted(name)} cannot be the name of a store: begin with a letter, and use no blank", fields.line
        )
    fields.check_names("a store", "url", *STORE_FIELDS)
    for field, value in fields.items():
        if isinstance(value, dict):
            raise fields.error(field, f'"{field}" needs a text, or a list of texts')
    texts = {field: texts_of(fields, field) for field in fields}
    if "url" in texts:
        try:
            parse_url(texts["url"][0])
        except ValueError as error:
            raise fields.error("url", str(error)) from None
    joined = {field: shlex.join(own) if isinstance(fields[field], list) else own[0] for field, own in texts.items()}
    return joined | ({"schema": "\n".join(texts["schema"])} if "schema" in texts else {})


def _entries(top: Fields, section: str) -> dict[str, Fields]:
    """Return the entries of a section by their names. A list of names stands for entries without fields."""
    if top.get(section) is None:
        return {}
    if isinstance(top[section], list):
        return {name: Fields(top.lines[section]) for name in top.texts(section)}
    entries = top.mapping(section)
    return {name: entries.mapping(name) for name in entries}


def _provided_hosts(options: argparse.Namespace, stores: dict[str, dict[str, str]]) -> set[str]:
    """Return the names of the stores, and the hosts of all addresses that the test serves or refuses."""
    addresses = [*options.store, *options.http, *options.smtp, *options.refuse]
    addresses += ",".join(options.cluster_address).split(",")
    addresses += [options.postgres, options.redis, options.registry, *(store.get("url") for store in stores.values())]
    return {*stores, *(found[1] for address in addresses if (found := HOST_OF_ADDRESS.match(address or "")))}


def _start_order(top: Fields, services: dict[str, Fields], provided: set[str]) -> list[str]:
    """Return the names of the services, each after those in its `depends_on`."""
    dependencies = {name: dependencies_of(fields, services, provided) for name, fields in services.items()}
    try:
        return list(TopologicalSorter(dependencies).static_order())
    except CycleError as error:
        raise top.error("services", f"these services depend on each other: {', '.join(error.args[1][1:])}") from None
