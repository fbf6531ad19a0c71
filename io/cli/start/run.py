"""The command `odradek run` runs another command, with brokers that live as long as that command does.

Invariant: standard input and output belong to the command; no broker and no file remains, however this process ends.
"""

import argparse
import os
import shutil
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.paths import exists
from odradek.io.base.processes import processes
from odradek.io.cli.shared.target import BROKERS_VARIABLE, SECURITY
from odradek.io.cli.shared.terminal import Parser, run, warn_harmless
from odradek.io.cli.start.local_brokers import (
    HazardPrinter,
    add_options,
    new_brokers,
    nodes_of,
    owning,
    showing_warnings,
)
from odradek.io.cli.start.starting import prepare, print_ready, provide, ready_json
from odradek.io.testing import Broker, BrokerFailed, Cluster
from odradek.io.tools.apply.declarations import Declared
from odradek.io.web.extras import require

BROKER_VARIABLES = ("KAFKA_BOOTSTRAP_SERVERS", "KAFKA_BROKERS", "SPRING_KAFKA_BOOTSTRAP_SERVERS", BROKERS_VARIABLE)
REGISTRY_VARIABLES = ("SCHEMA_REGISTRY_URL", "ODRADEK_REGISTRY")
OTHER_CLUSTER = (
    *("ODRADEK_PROFILE", "ODRADEK_COMMAND_CONFIG", "ODRADEK_REGISTRY"),
    *(f"ODRADEK_{prefix[:-1].upper()}_" for prefix in SECURITY),
)
"""The prefixes of the environment variables that describe another cluster. The command does not inherit them."""

NOT_EXECUTABLE, NOT_FOUND = 126, 127
INTERRUPTED = 128 + signal.SIGINT

NO_CLIENT = (
    "no Kafka client ever connected to {}, so the command has not used those brokers. If its tests start a broker of "
    "their own, as @EmbeddedKafka and Testcontainers do, make them use the address in KAFKA_BOOTSTRAP_SERVERS instead."
)

EXAMPLES = f"""The address of the brokers is in {", ".join(BROKER_VARIABLES)}.
The exit code is that of the command.  If no Kafka client has connected by then, a warning says so.
If the command fails, the trouble that the brokers saw is printed.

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
    try:
        with ExitStack() as stack:
            return _run_with_brokers(command, args, declared, stack)
    except BrokerFailed as error:
        raise Failed(str(error)) from None


def _run_with_brokers(command: list[str], args: argparse.Namespace, declared: Declared, stack: ExitStack) -> int:
    brokers = new_brokers(args, {})
    stack.enter_context(owning(brokers, args))
    nodes = nodes_of(brokers)
    stack.callback(HazardPrinter().print_new, nodes)
    first_client_files = [stack.enter_context(_watching_for_clients(node)) for node in nodes]
    with showing_warnings():
        brokers.start()
    if args.data_dir:
        stack.callback(_stop, brokers)
    url = brokers.start_registry().url if args.registry else None
    stack.callback(brokers.close_registry)
    provide(declared, brokers.bootstrap_servers, url)
    if args.ready_json:
        print_ready(ready_json(brokers, **({"schema_registry_url": url} if url else {})))
    began = time.time()
    code = _execute(command, _environment(brokers.bootstrap_servers, url))
    warn_harmless(
        f"a broker ended before the command: {node.last_words()}" for node in nodes if node.exit_code is not None
    )
    if code is None:
        return NOT_EXECUTABLE
    if not any(exists(path) for path in first_client_files):
        warn_harmless([NO_CLIENT.format(brokers.bootstrap_servers)])
    elif code not in (0, INTERRUPTED) and (lines := brokers.report(began)):
        with suppress(OSError):
            print("Kafka, while the command ran:", *lines, sep="\n  ", file=sys.stderr)
    return code


@contextmanager
def _watching_for_clients(node: Broker) -> Iterator[Path]:
    """Have a node that is not started yet create a file at the first request of a client. Yields the file's path."""
    path = Path(node.home, "first-client")
    path.unlink(missing_ok=True)  # A run that was killed has left it in a directory that is kept.
    node.command = (*node.command, f"--first-client-file={path}")
    try:
        yield path
    finally:
        path.unlink(missing_ok=True)


def _stop(brokers: Broker | Cluster) -> None:
    """Stop the brokers in order. The exit code stays that of the command."""
    try:
        brokers.stop()
    except BrokerFailed as error:
        warn_harmless([str(error)])


def _environment(brokers: str, registry_url: str | None) -> dict[str, str]:
    variables = {name: value for name, value in os.environ.items() if not name.startswith(OTHER_CLUSTER)}
    variables |= dict.fromkeys(BROKER_VARIABLES, brokers)
    return variables | (dict.fromkeys(REGISTRY_VARIABLES, registry_url) if registry_url else {})


def _execute(command: list[str], environment: dict[str, str]) -> int | None:
    """Run the command, forwarding signals to it, and return its exit code as a shell reports it; None if it cannot
    be run. The brokers run until the command has ended, even after a signal."""
    try:
        return processes.run_in_foreground(command, environment)
    except OSError as error:
        print(f"odradek: cannot run {ascii(command[0])[:80]}: {error.strerror}", file=sys.stderr)
        return None


def _parser() -> argparse.ArgumentParser:
    parser = Parser("odradek run", "Run a command with a broker of its own, on 127.0.0.1.", EXAMPLES)
    add = parser.add_argument
    add("command", nargs="*", metavar="-- COMMAND", help="the command and its arguments")
    add_options(parser, nodes=1, port=0)
    add("--registry", action="store_true", help="also run a schema registry, and set SCHEMA_REGISTRY_URL")
    return parser
