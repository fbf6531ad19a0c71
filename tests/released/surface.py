"""This program prints, as JSON, the public interface of the release that runs it: `python surface.py`.

Invariant: it runs with the previous release and with this one, so it imports only what both have.
"""

import contextlib
import inspect
import io
import json
import re
from typing import Any

from odradek.core import effects, events
from odradek.core.configs import BROKER, TOPIC, ConfigError, parse_broker
from odradek.core.node import Node
from odradek.io import main, testing

VERB = re.compile(r"^  ([a-z][a-z-]*)  ", re.MULTILINE)
OPTIONS = re.compile(r"^  (-.*?)(?:  |$)", re.MULTILINE)
OPTION = re.compile(r"(?<![\w-])--?[a-zA-Z][a-z-]*")


def told(*words: str) -> str:
    """The help of a command."""
    out = io.StringIO()
    with contextlib.redirect_stdout(out), contextlib.suppress(SystemExit):
        main.main([*words, "--help"])
    return out.getvalue()


def commands(*words: str) -> dict[str, list[str]]:
    """The options of a command, or of all commands below it."""
    text = told(*words)
    if not words or "VERB" in text.partition("\n")[0]:
        found = {}
        for verb in VERB.findall(text):
            found.update(commands(*words, verb))
        return found
    return {" ".join(words): sorted({name for line in OPTIONS.findall(text) for name in OPTION.findall(line)})}


def arguments(function: Any) -> dict[str, bool]:
    """What a call may name, and whether it must."""
    parameters = inspect.signature(function).parameters.values()
    return {
        parameter.name: parameter.default is inspect.Parameter.empty
        for parameter in parameters
        if parameter.name != "self"
    }


def tuples(module: Any) -> dict[str, dict[str, bool]]:
    """The named tuples that a module defines, each as the call that makes one."""
    found = {
        name: value for name, value in vars(module).items() if inspect.isclass(value) and hasattr(value, "_fields")
    }
    return {name: arguments(value) for name, value in found.items() if value.__module__ == module.__name__}


def members(*classes: type) -> list[str]:
    """Methods and properties."""
    return sorted(f"{cls.__name__}.{name}" for cls in classes for name in vars(cls) if not name.startswith("_"))


def accepted(name: str, value: str | None) -> str | None:
    """The value, if a node starts with this setting alone."""
    try:
        parse_broker({} if value is None else {name: value})
    except ConfigError:
        return None
    return value


def surface() -> dict[str, Any]:
    return {
        "commands": commands(),
        "calls": {
            "Broker": arguments(testing.Broker),
            "Cluster": arguments(testing.Cluster),
            "Node": arguments(Node),
            **tuples(events),
        },
        "members": [*members(testing.Broker, testing.Cluster), "Node.step", "Node.deadline"],
        "effects": tuples(effects),
        "broker settings": {name: accepted(name, row.default) for name, row in BROKER.items()},
        "topic settings": {name: row.default for name, row in TOPIC.items()},
    }


if __name__ == "__main__":
    print(json.dumps(surface()))
