"""The command `odradek dev` runs a broker, the schema registry and the console on this machine.

Invariant: it leaves no process behind, and without --data-dir no file, however it ends.
"""

import argparse
import signal
import socket
from collections.abc import Sequence
from contextlib import ExitStack, closing
from functools import partial
from typing import TYPE_CHECKING

from odradek.core.config.schemas import REGISTRY_URL
from odradek.io.base.errors import Failed, Usage
from odradek.io.broker.startup.start_options import PORT_MAX
from odradek.io.cli.shared.terminal import Parser, int_range, run, warn_harmless
from odradek.io.cli.start.cluster_dev import watch
from odradek.io.cli.start.dev_control import ResetControl, request_reset
from odradek.io.cli.start.local_brokers import add_options, new_brokers, nodes_of, owning, showing_warnings
from odradek.io.cli.start.starting import prepare, print_ready, provide, ready_json
from odradek.io.client import Client
from odradek.io.client.link import ANONYMOUS
from odradek.io.testing import Broker, BrokerFailed
from odradek.io.web.extras import require
from odradek.io.web.site import Site, bound

if TYPE_CHECKING:
    from odradek.io.web.console.connect_client import ConnectClient

INTERVAL_S = 3.0
PATIENCE_S = 3.0

EXAMPLES = """examples:
  odradek dev
  odradek dev --nodes 3 --data-dir ./kafka-data     # kept, and used again the next time
  odradek dev --port 19092 --console-port 18080 -c num.partitions=3
  odradek dev --reset     # from another terminal: back to the state after --init"""


def main(argv: list[str]) -> int:
    """Run `odradek dev`; returns the exit code."""
    return run(_dev, argv)


def _dev(argv: list[str]) -> int:
    args = _parser().parse_args(argv)
    if args.reset:
        return request_reset(args.default_port if args.port is None else args.port)
    require("console", "odradek dev")
    signal.signal(signal.SIGINT, signal.default_int_handler)  # Shells let a background command (`&`) ignore SIGINT.
    try:
        with ExitStack() as stack:
            _serve(args, stack)
    except BrokerFailed as error:
        raise Failed(str(error)) from None
    except KeyboardInterrupt, SystemExit:
        return 0
    raise Failed("all nodes have ended")


def _serve(args: argparse.Namespace, stack: ExitStack) -> None:
    kafka_connect = None if args.connect is None else _connect_client(args.connect)
    declared = prepare(args, registry=True)
    console_socket = stack.enter_context(_listening(args.console_port, "--console-port"))
    registry_site = Site(stack.enter_context(_listening(args.registry_port, "--registry-port")))
    brokers = new_brokers(args, {REGISTRY_URL: registry_site.url})
    _admit_own_services(nodes_of(brokers))
    stack.enter_context(owning(brokers, args))
    if isinstance(brokers, Broker):
        with showing_warnings():
            brokers.launch()

    from odradek.io.web.console.app import console  # noqa: PLC0415 - they load while the broker starts
    from odradek.io.web.console.options import Options  # noqa: PLC0415
    from odradek.io.web.registry.client import RegistryClient  # noqa: PLC0415

    with showing_warnings():
        if isinstance(brokers, Broker):
            brokers.wait_until_ready()
        else:
            brokers.start()
    if args.data_dir:
        stack.callback(brokers.stop)
    connect = partial(Client, brokers.bootstrap_servers, client_id="odradek-dev")
    registry = brokers.start_registry(registry_site.sock)
    stack.callback(brokers.close_registry)
    options = Options(writable=True, interval_s=INTERVAL_S)
    impatient = partial(connect, patience_s=PATIENCE_S)
    workers = {options.name: kafka_connect} if kafka_connect else None
    running_console = stack.enter_context(ExitStack())

    def start_console() -> str:
        """Start the console, or start it again, so that it forgets the schemas that it knows by their ids."""
        running_console.close()
        site = Site(console_socket.dup())
        pages = console(impatient, site, options, RegistryClient(registry.url), (), workers)
        return running_console.enter_context(pages).url

    def reset() -> None:
        brokers.reset(partial(provide, declared, brokers.bootstrap_servers, registry.url))
        start_console()

    console_url = start_console()
    control = None
    try:
        if not args.data_dir:
            control = stack.enter_context(closing(ResetControl(nodes_of(brokers)[0], reset)))
    except OSError as error:
        warn_harmless([f"odradek dev --reset will not work: {error}"])
    kept = f"the data stays in {args.data_dir}" if args.data_dir else "the data is then removed"
    provide(declared, brokers.bootstrap_servers, registry.url)
    if args.ready_json:
        print_ready(ready_json(brokers, schema_registry_url=registry.url, console_url=console_url))
    else:
        print_ready(
            f"Kafka            {brokers.bootstrap_servers}",
            f"Schema registry  {registry.url}",
            f"Console          {console_url}",
            f"Ready. ^C stops all three; {kept}.",
        )
    watch(nodes_of(brokers), control)


def _admit_own_services(nodes: Sequence[Broker]) -> None:
    """The registry, the console and the nodes do not log in. So an authorizer that admits nobody would stop them."""
    config = nodes[0].config
    if config.get("authorizer.class.name") and not config.keys() & {"super.users", "allow.everyone.if.no.acl.found"}:
        warn_harmless([f"super.users is not set, so it is {ANONYMOUS}: ACLs restrict only clients that log in."])
        for node in nodes:
            node.config["super.users"] = ANONYMOUS


def _connect_client(url: str) -> ConnectClient:
    from odradek.io.web.console.connect_client import ConnectClient  # noqa: PLC0415 - start-up time

    try:
        return ConnectClient(url)
    except ValueError as error:
        raise Usage(f"--connect: {error}") from None


def _listening(port: int, flag: str) -> socket.socket:
    return bound(f"127.0.0.1:{port}", flag)


def _parser() -> Parser:
    parser = Parser("odradek dev", "Run a broker, the schema registry and the console on 127.0.0.1 until ^C.", EXAMPLES)
    add_options(parser, nodes=1, port=9092)
    add = parser.add_argument
    port = partial(add, type=int_range(0, PORT_MAX), metavar="PORT")
    port("--registry-port", default=8081, help="for the schema registry (8081)")
    port("--console-port", default=8080, help="for the console (8080)")
    add("--reset", action="store_true", help="reset the odradek dev that runs on --port, unless it keeps its data")
    add("--connect", metavar="URL", help="a worker of Kafka Connect for the console; may have USER:PASSWORD@")
    return parser
