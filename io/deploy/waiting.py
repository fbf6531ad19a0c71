"""The commands with which containers wait for one another: `cub`, `dub` and `ub` of Confluent's image, which share this
program, and `wait-for-port` of Bitnami's.

Each exits with 0 as soon as its check passes, and with 1 and the last failure when its time is over.
"""

import argparse
import os
import sys
from collections.abc import Callable
from time import monotonic
from urllib.parse import urlsplit

from odradek.io.base.connecting import connect
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.http.endpoint import HttpEndpoint, Policy
from odradek.io.base.http.exchange import NoResponse
from odradek.io.base.outages import Outage
from odradek.io.cli.shared.terminal import run
from odradek.io.client.errors import ClientError
from odradek.io.shims import options

ATTEMPT_S = 5
READY_PATHS = {"sr-ready": "/config", "kr-ready": "/topics", "connect-ready": "/", "ksql-server-ready": "/info"}
"""The commands that wait for a web server, each with the path that must respond."""


def main(argv: list[str]) -> int:
    commands = _parsers()
    if not argv or argv[0] not in commands:
        raise Usage(f"this image has only {', '.join(commands)}: keep Confluent's image for a service that needs more")
    args = commands[argv[0]].parse_args(argv[1:])
    deadline = monotonic() + args.seconds
    attempts = Outage(args.seconds, has_responded=True).attempts()
    while True:
        try:
            args.check(args)
            return 0
        except (ClientError, NoResponse, OSError) as error:
            if monotonic() >= deadline or not attempts.pause():
                raise Failed(f"{argv[0]}: not ready after {args.seconds:g} s: {error}") from None


def _parsers() -> dict[str, argparse.ArgumentParser]:
    parsers: dict[str, argparse.ArgumentParser] = {}

    def command(name: str, check: Callable[[argparse.Namespace], None], **positionals: type) -> argparse.ArgumentParser:
        parser = parsers[name] = argparse.ArgumentParser(name)
        parser.set_defaults(check=check, seconds=0)
        for positional, kind in positionals.items():
            parser.add_argument(positional, type=kind)
        return parser

    kafka = command("kafka-ready", _check_brokers, expected_brokers=int, seconds=float)
    kafka.add_argument("-b", "--bootstrap_broker_list", "--bootstrap-servers", dest="brokers")
    kafka.add_argument("-z", "--zookeeper_connect", "--zookeeper-connect")
    kafka.add_argument("-c", "--config")
    kafka.add_argument("-s", "--security-protocol", help="has an effect only with ZooKeeper")
    command("zk-ready", lambda args: print("This image's broker needs no ZooKeeper."), address=str, seconds=float)
    command("ensure", _check_variable, variable=str)
    command("wait", _check_port, host=str, port=int, seconds=float)
    for name, path in READY_PATHS.items():
        command(name, _check_web_server, host=str, port=int, seconds=float).set_defaults(path=path)
    bitnami = command("wait-for-port", _check_port, port=int)
    bitnami.add_argument("--host", default="localhost")
    bitnami.add_argument("-t", "--timeout", dest="seconds", type=float, default=30)
    bitnami.add_argument("-s", "--state", choices=["inuse"])
    return parsers


def _check_brokers(args: argparse.Namespace) -> None:
    if args.zookeeper_connect and not args.brokers:
        raise Usage("no broker registers in ZooKeeper: replace -z by -b HOST:PORT, with the address of a broker")
    words = [f"--bootstrap-server={args.brokers}"] * bool(args.brokers)
    words += [f"--command-config={args.config}"] * bool(args.config)
    as_kafka_tool = options.Options("kafka-ready", "Wait for brokers.").parse_args(words)
    timeout_ms = int(1000 * max(1, args.seconds))
    as_kafka_tool.client_properties = [("default.api.timeout.ms", str(timeout_ms))]
    with options.connect(as_kafka_tool) as client:
        if (count := len(client.nodes())) < args.expected_brokers:
            raise ClientError(f"the cluster has {count} of {args.expected_brokers} brokers")


def _check_variable(args: argparse.Namespace) -> None:
    if not os.environ.get(args.variable):
        raise Failed(f"{args.variable} is required")


def _check_port(args: argparse.Namespace) -> None:
    connect((args.host, args.port), ATTEMPT_S).close()


def _check_web_server(args: argparse.Namespace) -> None:
    reply = HttpEndpoint([urlsplit(f"http://{args.host}:{args.port}")], Policy(ATTEMPT_S)).request("GET", args.path)
    if reply.status != 200:
        raise ConnectionError(f"HTTP status {reply.status}{reply.remarks()}")


if __name__ == "__main__":
    sys.exit(run(main, sys.argv[1:]))
