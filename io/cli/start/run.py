"""The command `odradek run` runs another command, with brokers that live as long as that command does.

Invariant: standard input and output belong to the command; no broker and no file remains, however this process ends.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack, closing, suppress
from functools import partial

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.signals import endings
from odradek.io.cli.shared.terminal import BROKERS_VARIABLE, SECURITY, Parser, int_range, pair, run, warn
from odradek.io.cli.start.cluster_dev import NODES_MAX
from odradek.io.cli.start.starting import prepare, provide, start_options
from odradek.io.client import Client
from odradek.io.testing import Broker, BrokerFailed, Cluster
from odradek.io.web.extras import require

BROKER_VARIABLES = ("KAFKA_BOOTSTRAP_SERVERS", "KAFKA_BROKERS", "SPRING_KAFKA_BOOTSTRAP_SERVERS", BROKERS_VARIABLE)
REGISTRY_VARIABLES = ("SCHEMA_REGISTRY_URL", "ODRADEK_REGISTRY")
OTHER_CLUSTER = (
    *("ODRADEK_PROFILE", "ODRADEK_COMMAND_CONFIG", "ODRADEK_REGISTRY"),
    *(f"ODRADEK_{prefix[:-1].upper()}_" for prefix in SECURITY),
)
"""The prefixes of the environment variables that describe another cluster. The command does not inherit them."""

NOT_EXECUTABLE, NOT_FOUND = 126, 127

EXAMPLES = f"""The address of the brokers is in {", ".join(BROKER_VARIABLES)}.
The exit code is that of the command.

examples:
  odradek run -- mvn test
  odradek run --nodes 3 --registry --init kafka.yaml -- go test ./..."""


def main(argv: list[str]) -> int:
    """Run `odradek run`; returns the exit code."""
    return run(_run, argv)


def _run(argv: list[str]) -> int:
    split = argv.index("--") if "--" in argv else len(argv)
    args, command = _parser().parse_args(argv[:split]), argv[split + 1 :]
    if args.command or not command:
        raise Usage("name the command after --, as in: odradek run -- mvn test")
    if args.registry:
        require("registry", "odradek run --registry")
    declared = prepare(args, args.registry)
    if shutil.which(command[0], os.F_OK) is None:
        print(f"odradek: command not found: {ascii(command[0])[:80]}", file=sys.stderr)
        return NOT_FOUND
    signal.signal(signal.SIGINT, signal.default_int_handler)  # Shells let a background command (`&`) ignore SIGINT.
    make = partial(Cluster, args.nodes) if args.nodes > 1 else Broker
    with ExitStack() as stack:
        brokers: Broker | Cluster = make(config=dict(args.config), faults=args.faults)
        stack.enter_context(closing(brokers))
        try:
            brokers.start()
        except BrokerFailed as error:
            raise Failed(str(error)) from None
        url = _registry(brokers.bootstrap_servers, stack) if args.registry else None
        provide(declared, brokers.bootstrap_servers, url)
        code = _execute(command, _environment(brokers.bootstrap_servers, url))
        nodes = (brokers,) if isinstance(brokers, Broker) else brokers.nodes
        warn(f"a broker ended before the command: {node.last_words()}" for node in nodes if node.exit_code is not None)
    return code


def _registry(brokers: str, stack: ExitStack) -> str:
    from odradek.io.web.registry.service import SchemaRegistry  # noqa: PLC0415 - it needs an extra

    return stack.enter_context(SchemaRegistry(partial(Client, brokers, client_id="odradek-run"))).url


def _environment(brokers: str, registry_url: str | None) -> dict[str, str]:
    variables = {name: value for name, value in os.environ.items() if not name.startswith(OTHER_CLUSTER)}
    variables |= dict.fromkeys(BROKER_VARIABLES, brokers)
    return variables | (dict.fromkeys(REGISTRY_VARIABLES, registry_url) if registry_url else {})


def _execute(command: list[str], environment: dict[str, str]) -> int:
    """Run the command, forwarding signals to it, and return its exit code as a shell reports it. The brokers run until
    the command has ended, even after a signal."""
    try:
        child = subprocess.Popen(command, env=environment, close_fds=False)
    except OSError as error:
        print(f"odradek: cannot run {ascii(command[0])[:80]}: {error.strerror}", file=sys.stderr)
        return NOT_EXECUTABLE

    def forward(number: int, frame: object) -> None:
        if number not in (signal.SIGINT, signal.SIGQUIT) or not _in_foreground():
            child.send_signal(number)

    for number in (*endings(), signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2):
        signal.signal(number, forward)
    code = child.wait()
    return code if code >= 0 else 128 - code


def _in_foreground() -> bool:
    """Whether this process is in the foreground of a terminal.

    If so, the terminal sends ^C to the command too, and many programs abort when they receive a second SIGINT.
    """
    with suppress(OSError), open("/dev/tty", "rb", buffering=0) as terminal:
        return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    return False


def _parser() -> argparse.ArgumentParser:
    parser = Parser("odradek run", "Run a command with a broker of its own, on a free port of 127.0.0.1.", EXAMPLES)
    add = parser.add_argument
    add("command", nargs="*", metavar="-- COMMAND", help="the command and its arguments")
    add("-n", "--nodes", type=int_range(1, NODES_MAX), default=1, metavar="N", help="how many brokers (1)")
    add("--registry", action="store_true", help="also run a schema registry, and set SCHEMA_REGISTRY_URL")
    add("-c", "--config", type=pair, action="append", default=[], metavar="KEY=VALUE", help="a setting of the brokers")
    add("--faults", action="store_true", help="accept the faults of odradek fault")
    start_options(parser, announces=False)
    return parser
