"""This shim implements `kafka-client-metrics.sh`, which manages subscriptions to client metrics (KIP-714)."""

import argparse
from random import SystemRandom

from odradek.core.controller.state.identity import new_cluster_id
from odradek.io.base.errors import Usage
from odradek.io.base.text import shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.client import Client
from odradek.io.client.admin.configs import CLIENT_METRICS, change_configs, config_resources, describe_configs
from odradek.io.shims.options import INT, Options, connect, required
from odradek.io.tools.destructive.steps import DestructiveStep


def main(argv: list[str]) -> None:
    options = Options("kafka-client-metrics", "Show and change the subscriptions to the metrics of clients.")
    options.actions("alter delete describe list")
    options.values("name")
    options.values("interval", lambda text: text and str(INT(text)))
    options.lists("match metrics")
    options.flags("generate-name")
    args = options.parse_args(argv)
    if args.action == "alter" and args.generate_name == (args.name is not None):
        raise Usage("One of --name or --generate-name must be specified with --alter.")
    if args.action != "alter" and (args.generate_name or _values(args)):
        raise Usage("--generate-name, --interval, --match and --metrics need --alter")
    if args.action == "delete":
        required(args, "name")
    with connect(args) as client:
        {"alter": _alter, "delete": _delete, "describe": _describe, "list": _list}[args.action](client, args)


def _values(args: argparse.Namespace) -> dict[str, str | None]:
    """Return the subscription's settings from the options. An empty value becomes None, which removes the setting."""
    texts = {name: ",".join(parts) for name in ("match", "metrics") if (parts := getattr(args, name))}
    if args.interval is not None:
        texts["interval.ms"] = args.interval
    return {name: text or None for name, text in texts.items()}


def _alter(client: Client, args: argparse.Namespace) -> None:
    name = new_cluster_id(SystemRandom()) if args.generate_name else args.name
    change_configs(client, CLIENT_METRICS, name, _values(args))
    print(f"Altered client metrics config for {shown(name)}.")


def _delete(client: Client, args: argparse.Namespace) -> None:
    entries = describe_configs(client, CLIENT_METRICS, [args.name])[args.name]
    change_configs(client, CLIENT_METRICS, args.name, dict.fromkeys(entry.name for entry in entries))
    what_goes = f"This deletes the subscription {shown(args.name)} to client metrics."
    announce(client, DestructiveStep(what_goes, "--alter can create it again."))
    print(f"Deleted client metrics config for {shown(args.name)}.")


def _describe(client: Client, args: argparse.Namespace) -> None:
    names = [name for name in config_resources(client, CLIENT_METRICS) if args.name in (None, name)]
    if args.name is not None and not names:
        print(f"The client metric resource {shown(args.name)} doesn't exist and doesn't have dynamic config.")
    for name, entries in describe_configs(client, CLIENT_METRICS, names).items():
        print(f"Client metrics configs for {shown(name)} are:")
        for entry in entries:
            print(f"  {entry.name}={shown(entry.value or '')}")


def _list(client: Client, args: argparse.Namespace) -> None:
    print("\n".join(map(shown, config_resources(client, CLIENT_METRICS))))
