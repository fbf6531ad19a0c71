"""This module turns the options of `dev`, `run` and `cluster dev` into a `Broker` or a `Cluster` on this machine.

Invariant: an invalid option or file is reported before any process starts.
"""

import argparse
import os
import re
import sys
import threading
import warnings
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress

from odradek.io.base.errors import Failed, Usage, reason
from odradek.io.base.paths import is_dir
from odradek.io.base.private_files import private_opener
from odradek.io.broker.startup.client_listener import apply_address_options
from odradek.io.broker.startup.start_options import PORT_MAX, Defaults, add_start_options, settings_of
from odradek.io.broker.startup.starter_warnings import abridged
from odradek.io.cli.shared.target import properties_in
from odradek.io.cli.shared.terminal import int_range, warn_harmless
from odradek.io.testing import Broker, Cluster, SettingWarning

NODES_MAX = 9

LOG_POLL_S = 0.1
"""Time between two checks for new lines in the logs of the nodes."""


def add_options(parser: argparse.ArgumentParser, *, nodes: int, port: int, port_aliases: Sequence[str] = ()) -> None:
    """Add `--nodes` and the options of all commands that start brokers. `nodes` and `port` are the defaults."""
    add = parser.add_argument
    add("-n", "--nodes", type=int_range(1, NODES_MAX), default=nodes, metavar="N", help=f"how many brokers ({nodes})")
    defaults = Defaults(str(port), "a temporary directory", "sync if the data is kept, else replicated", port_aliases)
    add_start_options(parser, defaults, add)
    parser.set_defaults(default_port=port)


def new_cluster(args: argparse.Namespace, defaults: Mapping[str, str]) -> Cluster:
    """The cluster that the options describe, not started yet. The options override the settings `defaults`."""
    config = _checked_settings(args, defaults, ports=2 * args.nodes)
    for name in ("node.id", "broker.id"):
        if name in config and args.nodes > 1:
            raise Usage(f"remove the setting {name}: the nodes get the ids 1 to {args.nodes}")
    with showing_warnings():
        cluster = Cluster(args.nodes, config=config, home=args.data_dir, base_port=_first_port(args))
    if args.port is None:
        for node in cluster.nodes:
            node.use_default_port(node.port)
    return cluster


def new_brokers(args: argparse.Namespace, defaults: Mapping[str, str]) -> Broker | Cluster:
    """Like `new_cluster`, but one node is a standalone broker, which has no quorum to wait for."""
    if args.nodes > 1:
        return new_cluster(args, defaults)
    config = _checked_settings(args, defaults, ports=1)
    if args.port == 0 and "listeners" in config:  # A `Broker` without a port would take the one of that setting.
        warn_harmless(apply_address_options(config, "127.0.0.1:0", None))
    broker = Broker(config=config, home=os.path.join(args.data_dir, "node-1") if args.data_dir else None)
    if args.port is None:
        broker.use_default_port(args.default_port)
    else:
        broker.port = args.port
    return broker


def nodes_of(brokers: Broker | Cluster) -> tuple[Broker, ...]:
    """The nodes of a cluster, or the one broker."""
    return (brokers,) if isinstance(brokers, Broker) else brokers.nodes


@contextmanager
def owning(brokers: Broker | Cluster, args: argparse.Namespace) -> Iterator[None]:
    """Close the brokers at the end of the block. If an option about the log is given, show their log meanwhile."""
    with ExitStack() as stack:
        stack.enter_context(closing(brokers))
        if args.log_level or args.log_format or args.verbose:
            stack.enter_context(_showing_logs(nodes_of(brokers)))
        yield


@contextmanager
def showing_warnings() -> Iterator[None]:
    """Print the warnings that `Broker` gives in this block, such as of a setting that it ignores. A command
    hides all other warnings of Python."""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", SettingWarning)
        yield
    warn_harmless(dict.fromkeys(str(warning.message) for warning in caught))


class HazardPrinter:
    """It prints the hazards of brokers as they become known: each once, and only the first few."""

    def __init__(self) -> None:
        self._lines: list[str] = []

    def print_new(self, nodes: Sequence[Broker]) -> None:
        printed = len(self._lines)
        self._lines = abridged([*self._lines, *(hazard for node in nodes for hazard in node.hazards())])
        with suppress(OSError):
            warn_harmless(self._lines[printed:])


def _checked_settings(args: argparse.Namespace, defaults: Mapping[str, str], ports: int) -> dict[str, str]:
    """Return the settings of the nodes, after checking the data directory and the `ports` ports from `--port` on."""
    if args.ephemeral and args.data_dir:
        raise Usage("--ephemeral uses a temporary directory: remove --data-dir")
    try:
        in_file = properties_in(args.config)
    except OSError as error:
        raise Usage(f"--config is neither NAME=VALUE nor a readable file: {args.config}: {reason(error)}") from None
    config = {**defaults, **in_file, **settings_of(args)}
    if args.data_dir or args.ephemeral:  # As in `serve`, the option wins over the settings.
        for name in in_file.keys() & {"log.dirs", "log.dir"} - settings_of(args).keys():
            del config[name]
    _check_size(args.data_dir, args.nodes)
    if first := _first_port(args):
        _check_ports(range(first, first + ports))
    return config


def _first_port(args: argparse.Namespace) -> int:
    """The port of the first node, or 0 for any."""
    port: int = args.default_port if args.port is None else args.port
    return port


def _check_size(data_dir: str | None, nodes: int) -> None:
    """Raise `Failed` if the data directory was used with another number of nodes. The settings name all voters, so with
    another number two leaders could be elected."""
    if data_dir is None or not is_dir(data_dir):
        return
    stored = sum(re.fullmatch(r"node-\d+", name) is not None for name in os.listdir(data_dir))
    if stored not in (0, nodes):
        raise Failed(f"{data_dir} has the data of {stored} nodes: use --nodes {stored}, or another directory")


def _check_ports(ports: range) -> None:
    """Raise `Failed` if a port is in use. A node's own message would name an option that the command does not have."""
    from odradek.io.web.site import bound  # noqa: PLC0415 - start-up time

    if ports[-1] > PORT_MAX:
        raise Usage(f"the nodes need {len(ports)} ports: use --port {PORT_MAX + 1 - len(ports)} or less")
    for port in ports:
        bound(f"127.0.0.1:{port}", "--port").close()


@contextmanager
def _showing_logs(nodes: Sequence[Broker]) -> Iterator[None]:
    """Copy the lines that the nodes log during the block to standard error."""
    has_ended = threading.Event()

    def copy() -> None:
        is_last_round = False
        while not is_last_round:
            is_last_round = has_ended.wait(LOG_POLL_S)
            for log in logs:
                while (line := log.readline()).endswith(b"\n"):
                    with suppress(OSError):
                        print(line.decode(errors="replace"), end="", file=sys.stderr, flush=True)
                log.seek(-len(line), os.SEEK_CUR)  # The rest of this line is still to come.

    with ExitStack() as stack:
        logs = [stack.enter_context(open(node.log_file, "a+b", opener=private_opener)) for node in nodes]
        thread = threading.Thread(target=copy, name="logs", daemon=True)
        thread.start()
        stack.callback(thread.join)
        stack.callback(has_ended.set)
        yield
