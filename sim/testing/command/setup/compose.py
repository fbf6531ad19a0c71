"""This module reads what a system file borrows from Docker Compose: variables, `environment` and `depends_on`.

Invariant: whatever is accepted means what the Compose Specification says. All else raises `BadLine`, with its name.
The exception is a `$NAME` without braces and without a value, which stays as it is outside of `environment`. It may be
meant for the shell of a command, or be text such as `$ref`.
"""

import os
import re
import sys
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from odradek.io.base.file_owners import is_foreign
from odradek.io.tools.apply.fields import Fields, Unquoted, json_text, quoted
from odradek.sim.testing.command.setup.samples import read_text

DOLLAR: Final = re.compile(r"\$(?:\$|(?P<name>[A-Za-z_]\w*)|\{)", re.ASCII)
"""Any other dollar sign is plain text."""
BRACED: Final = re.compile(r"(?P<name>[A-Za-z_]\w*)(?:(?P<colon>:?)(?P<operator>[-?+])(?P<operand>.*))?", re.A | re.S)
NESTING_MAX: Final = 20
ESCAPE_ADVICE: Final = "write $$ for a dollar sign"
ENV_FILE: Final = ".env"
PLAIN_ENV_VALUE: Final = re.compile(r"""(?:'([^'\\]*)'|"([^"\\$]*)"|(?!["'])([^$]*?))(?:\s+#.*)?\s*""")
"""A value in `ENV_FILE` that has one line, and neither an escape nor a variable."""
BOOLEANS: Final = ("True", "TRUE", "False", "FALSE")
HEALTHY: Final = "service_healthy"
CONDITIONS: Final = ("service_started", HEALTHY)
CLUSTER_CONTAINER: Final = re.compile(r"kafka|broker|zookeeper|redpanda|odradek|schema.?registry", re.IGNORECASE)
"""How compose files name the containers that the simulated cluster replaces."""


def interpolated(text: str, depth: int = 0, *, keeps_unset: bool = False) -> str:
    """Replace the variables in a text. Where Compose would warn of an unset variable, this raises ValueError. With
    `keeps_unset`, one without braces stays in the text, and a warning is printed."""
    if depth > NESTING_MAX:
        raise ValueError(f"the variables are nested more than {NESTING_MAX} deep")
    pieces = []
    position = 0
    while dollar := DOLLAR.search(text, position):
        pieces.append(text[position : dollar.start()])
        position = dollar.end()
        if dollar[0] == "${":
            position = _end_of_braces(text, dollar.start())
            pieces.append(_value_of(text[dollar.end() : position - 1], depth))
        elif keeps_unset and dollar["name"] and _variable(dollar["name"]) is None:
            print(f"warning: {dollar[0]} is not set, and stays as it is: set it, or {ESCAPE_ADVICE}", file=sys.stderr)
            pieces.append(dollar[0])
        else:
            pieces.append(_value_of(dollar["name"], depth) if dollar["name"] else "$")
    return "".join(pieces) + text[position:]


def _end_of_braces(text: str, start: int) -> int:
    open_braces = 0
    for position in range(start + 1, len(text)):
        open_braces += (text[position] == "{") - (text[position] == "}")
        if not open_braces:
            return position + 1
    raise ValueError(f"{quoted(text[start:])} has no closing brace: add it, or {ESCAPE_ADVICE}")


def _value_of(expression: str, depth: int) -> str:
    """Evaluate what stands between `${` and `}`."""
    if not (form := BRACED.fullmatch(expression)):
        raise ValueError(f"a compose file has no form {quoted('${' + expression + '}')}: {ESCAPE_ADVICE}")
    value = _variable(form["name"])
    if form["colon"] and not value:
        value = None
    if form["operator"] == "+":
        return "" if value is None else interpolated(form["operand"], depth + 1)
    if value is not None:
        return value
    operand = interpolated(form["operand"] or "", depth + 1)
    if form["operator"] == "-":
        return operand
    raise ValueError(f"the variable {form['name']} is not set: {operand or f'set it, or {ESCAPE_ADVICE}'}")


def _variable(name: str) -> str | None:
    """Return a variable of the caller, or else of the file `.env` in the current directory. Raises ValueError."""
    if name in os.environ or not os.path.isfile(ENV_FILE):
        return os.environ.get(name)
    values = re.findall(rf"(?m)^[ \t]*(?:export +)?{re.escape(name)}[ \t]*[=:][ \t]*(.*)", read_text(ENV_FILE))
    if not values:
        return None
    if is_foreign(ENV_FILE):
        raise ValueError(f"{name} would come from {ENV_FILE}, which belongs to another user: set it in your shell")
    if not (plain := PLAIN_ENV_VALUE.fullmatch(values[-1])):
        raise ValueError(f"{name} in {ENV_FILE} has a variable, an escape or several lines: set it in your shell")
    return plain[1] or plain[2] or plain[3] or ""


def variables_from_env_file(text: str) -> dict[str, str]:
    """Return the variables of `.env` that a system file with this text may use."""
    variables = {}
    for name in dict.fromkeys(re.findall(r"\b[A-Za-z_]\w*", text)):
        with suppress(ValueError):  # That error is raised where the variable is used.
            if name not in os.environ and (value := _variable(name)):
                variables[name] = value
    return variables


def resolved(value: object, *, has_variables: bool = True, keeps_unset: bool = False) -> object:
    """Return a value of the file with its variables replaced, and YAML's booleans spelt as in JSON. The keys of a
    mapping stay as they are. Raises ValueError."""
    if isinstance(value, dict):
        return {
            name: resolved(member, has_variables=has_variables, keeps_unset=keeps_unset)
            for name, member in value.items()
        }
    if isinstance(value, list):
        return [resolved(item, has_variables=has_variables, keeps_unset=keeps_unset) for item in value]
    if isinstance(value, Unquoted) and value in BOOLEANS:
        return Unquoted(value.lower())
    if has_variables and isinstance(value, str) and "$" in value:
        return interpolated(value, keeps_unset=keeps_unset)
    return value


def resolved_field(fields: Fields, field: str) -> object:
    """Return the `resolved` value of a field."""
    try:
        return resolved(fields.get(field), keeps_unset=field != "environment")
    except ValueError as error:
        raise fields.error(field, str(error)) from None


def as_text(value: object) -> str:
    """Return a text as it is, and any other value as JSON."""
    return str(value) if isinstance(value, str) else json_text(value)


def texts_of(fields: Fields, field: str) -> list[str]:
    """Return the value of a field as texts: one for a scalar or for each item of a list, and `NAME=VALUE` for each
    member of a mapping."""
    value = resolved_field(fields, field)
    if isinstance(value, dict):
        value = [f"{name}={as_text(member)}" for name, member in value.items()]
    elif not (isinstance(value, list) and value):
        value = [value]
    if not all(isinstance(item, str) and "\0" not in item for item in value):
        raise fields.error(field, f'"{field}" needs a text, or a list of texts')
    return list(map(str, value))


def environment_of(fields: Fields, field: str) -> list[str]:
    """Return the variables of a service as `NAME=VALUE`. A name without a value has that of the caller, or none."""
    given = fields[field]
    texts = [] if given == [] else texts_of(fields, field)
    if isinstance(given, dict):
        texts = [name if given[name] is None else text for name, text in zip(given, texts, strict=True)]
    settings = []
    for text in texts:
        if not re.fullmatch(r"[\w.-]+", text):
            settings.append(text)
        elif (value := _variable(text)) is not None:
            settings.append(f"{text}={value}")
    return settings


def dependencies_of(service: Fields, services: Collection[str], provided: Collection[str]) -> list[str]:
    """Return the services in `depends_on`. The cluster and the hosts in `provided` are ready before any service."""
    entries = _dependencies(service)
    for name, entry in entries.items():
        entry.check_names("a dependency", "condition", "required", "restart")
        is_required = "required" not in entry or entry.boolean("required")
        if is_required and not (name in services or name in provided or CLUSTER_CONTAINER.search(name)):
            raise service.error("depends_on", f"there is no service or store {quoted(name)}")
        if "condition" in entry and (condition := entry.text("condition")) not in CONDITIONS:
            advice = f'use {" or ".join(CONDITIONS)}. A job is a "migrate"'
            raise entry.error("condition", f"the condition {quoted(condition)} cannot hold for {name}: {advice}")
    return [name for name in entries if name in services]


def healthy_dependencies_of(service: Fields) -> list[str]:
    """Return the names in `depends_on` that have the condition `service_healthy`."""
    return [name for name, entry in _dependencies(service).items() if entry.get("condition") == HEALTHY]


def _dependencies(service: Fields) -> dict[str, Fields]:
    if isinstance(service.get("depends_on"), Fields):
        mapping = service.mapping("depends_on")
        return {name: mapping.mapping(name) for name in mapping}
    return {name: Fields(service.line) for name in service.optional_texts("depends_on")}
