"""The options that all commands that start brokers have: `serve`, `dev`, `run` and `cluster dev`.

Invariant: each option is declared here once. A command gives only its defaults, which `Defaults` lists.
"""

import argparse
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from odradek.core.config.operating import FORMATS, LEVELS
from odradek.io.base.paths import is_visible
from odradek.io.base.repeated_options import StoreLast

PORT_MAX = 65_535


class Defaults(NamedTuple):
    """What differs between the commands. The texts stand in the help, as the defaults of the options."""

    port: str
    data_dir: str
    durability: str
    port_aliases: Sequence[str] = ()
    """Further spellings of `--port`."""
    prefers_config_file: bool = False
    """Whether a value of `--config` that could be either a file or a setting is a file."""


def add_start_options(parser: argparse.ArgumentParser, defaults: Defaults, add_for_node: Callable[..., object]) -> None:
    """Declare the options. Those that `serve` also takes from environment variables are added with `add_for_node`.

    Single settings arrive in `args.override` as NAME=VALUE, in their order, and the file of settings in `args.config`.
    """
    add = parser.add_argument
    add(
        "--port",
        *defaults.port_aliases,
        type=_port,
        metavar="PORT",
        help=f"the port for clients; further nodes and their quorum use the next ones; 0: any ({defaults.port})",
    )
    add_for_node("--data-dir", metavar="DIR", help=f"where the data is kept ({defaults.data_dir})")
    add_for_node(
        "--ephemeral",
        action="store_true",
        help="keep the data in a temporary directory that is removed at the end; unless set, durability is then "
        "'replicated', and emulate.kafka is true",
    )
    add_for_node(
        "--durability",
        choices=("sync", "replicated", "interval"),
        help=f"what an acknowledgement guarantees ({defaults.durability})",
    )
    add_for_node(
        "-c",
        "--config",
        action=_FileOrSetting,
        const=defaults.prefers_config_file,
        metavar="FILE|NAME=VALUE",
        help="a server.properties file, or one setting; settings and options win over the file",
    )
    add("--override", action="append", default=[], type=_setting, metavar="NAME=VALUE", help="one setting")
    add(
        "--faults",
        dest="override",
        action="append_const",
        const="testing.faults.enable=true",
        help="for tests: accept the faults of odradek fault",
    )
    add(
        "--init",
        action="append",
        default=[],
        metavar="FILE",
        help="create the topics and records of this file or folder, and with a registry its schemas; may be repeated",
    )
    add_for_node("--log-level", choices=LEVELS, help="log to stderr from this level on (serve: warning)")
    add_for_node("--log-format", choices=FORMATS, help="the format of log lines (text)")
    add("-v", "--verbose", action="store_true", help="the same as --log-level info")
    add("--exit-with-parent", action="store_true", help="stop when the process that started this one ends")
    add("--ready-json", action="store_true", help="print the ready line as one JSON object")


def settings_of(args: argparse.Namespace) -> dict[str, str]:
    """The settings that the options stand for. They override those of the file."""
    single = {name: value for name, _, value in (text.partition("=") for text in args.override)}
    by_option = {
        "durability": args.durability,
        "logger.level": args.log_level or ("info" if args.verbose else None),
        "logger.format": args.log_format,
    }
    return single | {name: value for name, value in by_option.items() if value is not None}


class _FileOrSetting(StoreLast):
    """The action of `--config`: a setting is added to `override`, and anything else names the file. The action's
    `const` is `Defaults.prefers_config_file`."""

    def __call__(self, parser: object, namespace: argparse.Namespace, value: Any, option: str | None = None) -> None:
        name, equals, _ = value.partition("=")
        is_setting = bool(name and equals) and "/" not in name
        if is_setting and self.const:  # A missing file must not pass for an unknown setting, which is only a warning.
            from odradek.core.config.broker import BROKER  # noqa: PLC0415 - start-up time

            is_setting = ("." in name or name in BROKER) and not is_visible(value)
        if is_setting:
            namespace.override = [*namespace.override, value]
        else:
            super().__call__(parser, namespace, value, option)


def _setting(text: str) -> str:
    if text.find("=") < 1:
        raise argparse.ArgumentTypeError("needs NAME=VALUE")  # The text may be a secret.
    return text


def _port(text: str) -> int:
    try:
        port = int(text)
    except ValueError:
        port = -1
    if not 0 <= port <= PORT_MAX:
        raise argparse.ArgumentTypeError(f"{text[:80]!r} is not a number from 0 to {PORT_MAX}")
    return port
