"""The command `odradek cluster init` writes the files of a secured cluster, adds a broker to them, replaces a node's
folder, or renews their certificates.

Invariant: no secret is taken from the command line, and none is printed.
"""

import argparse
import shlex
from pathlib import Path
from random import SystemRandom

from odradek.core.config.address import Address
from odradek.core.controller.state.identity import new_cluster_id
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.paths import exists
from odradek.io.cli.shared import profile_files
from odradek.io.cli.shared.listings import output_option, show_result
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import Parser
from odradek.io.tools.new_cluster import directory, templates
from odradek.io.tools.new_cluster.authority import Authority
from odradek.io.tools.new_cluster.layout import CONTROLLERS, Layout, Node, parse_host

CLIENT_PORT = 9092
REGISTRY_PORT = 8081
CONSOLE_PORT = 8080
ADD_CONTROLLER = "odradek cluster add-controller --config server.properties --command-config client.properties"


def init(argv: list[str]) -> int:
    """Run `odradek cluster init`; returns the exit code."""
    args = _parser().parse_args(argv)
    if (args.add or args.renew or args.replace is not None) and (
        args.profile or args.registry_host or args.console_host
    ):
        raise Usage("--profile, --registry-host and --console-host are only for a new cluster")
    if args.voter and not args.add:
        raise Usage(f"--voter is only for --add: the voters of a new cluster are its first {CONTROLLERS} nodes")
    if args.renew:
        _renew(args)
    elif args.replace is not None:
        _replace(args)
    elif args.add:
        _add_broker(args)
    else:
        _create(args)
    return 0


def _parser() -> Parser:
    parser = Parser(
        "odradek cluster init",
        "Write a cluster with TLS, SCRAM and ACLs: a CA, a ready-to-start folder for each node, the schema registry "
        "and the console, and a profile for its administrator.  It overwrites nothing, and starts nothing.",
        "examples:\n"
        "  odradek cluster init --dir prod kafka1.example.com kafka2.example.com kafka3.example.com --racks a,b,c\n"
        "  odradek cluster init --dir trial localhost:9092 localhost:9192 localhost:9292\n"
        "  odradek cluster init --dir prod --add kafka4.example.com --racks a\n"
        "  odradek cluster init --dir prod --replace 3\n"
        "  odradek cluster init --dir prod --renew",
    )
    add = parser.add_argument
    add(
        "hosts",
        nargs="*",
        metavar="HOST[:PORT]",
        help=f"three or more nodes; clients connect to PORT ({CLIENT_PORT}), and nodes to the next two ports",
    )
    add("--dir", metavar="DIR", type=Path, default=Path("cluster"), help="the directory to create (cluster)")
    add("--racks", metavar="RACK,…", help="the rack or availability zone of each host, in the same order")
    add("--profile", metavar="NAME", help="the name of the administrator's new profile (that of the directory)")
    add(
        "--registry-host", metavar="HOST[:PORT]", help=f"where the registry runs (the first host, port {REGISTRY_PORT})"
    )
    add("--console-host", metavar="HOST[:PORT]", help=f"where the console runs (the first host, port {CONSOLE_PORT})")
    for_existing = parser.add_argument_group("for a directory that this command has written")
    later = for_existing.add_mutually_exclusive_group()
    later.add_argument("--add", action="store_true", help="write the folder of one more broker")
    later.add_argument("--replace", metavar="ID", type=int, help="write a new folder for a node that has lost its disk")
    later.add_argument("--renew", action="store_true", help="write a new key and certificate for each server")
    for_existing.add_argument("--voter", action="store_true", help="with --add: the broker is also a controller")
    output_option(parser, "one object")
    return parser


def _nodes(args: argparse.Namespace, first_id: int) -> tuple[Node, ...]:
    addresses = [parse_host(host, CLIENT_PORT) for text in args.hosts for host in text.split(",")]
    racks = [""] * len(addresses) if args.racks is None else [rack.strip() for rack in args.racks.split(",")]
    if len(racks) != len(addresses) or not all(rack.isprintable() for rack in racks):
        raise Usage(f"--racks needs one name for each of the {len(addresses)} hosts, with commas between them")
    return tuple(Node(first_id + index, *address, racks[index]) for index, address in enumerate(addresses))


def _create(args: argparse.Namespace) -> None:
    nodes = _nodes(args, first_id=1)
    if len(nodes) < CONTROLLERS:
        raise Usage(f"name at least {CONTROLLERS} hosts: a smaller cluster does not survive the loss of a node")
    registry = _web_address(args.registry_host, Address(nodes[0].host, REGISTRY_PORT))
    console = _web_address(args.console_host, Address(nodes[0].host, CONSOLE_PORT))
    layout = Layout(new_cluster_id(SystemRandom()), nodes, registry, console)
    layout.check()
    _check_host_names(layout)
    directory.check_unused(args.dir)
    profile = args.profile or args.dir.name
    if exists(profile_files.path_of(profile)):
        raise Failed(f"the profile {profile} exists already, and nothing is overwritten: name another with --profile")

    authority = Authority.create(layout.cluster_id)
    password = directory.new_password()
    # The profile contains the CA's certificate, so it keeps working when the directory is moved to a safe place.
    trust = templates.embedded_trust(authority.certificate_pem)
    profile_files.save(profile, templates.addresses(layout) | templates.login(templates.ADMIN, password) | trust)
    try:
        directory.write_cluster(args.dir, layout, authority, password)
    except BaseException:
        profile_files.path_of(profile).unlink()
        raise

    text = (
        f"Wrote the cluster {layout.cluster_id} to {args.dir}, and the profile {profile}.\n\n"
        f"{_folder_table(args.dir, layout)}\n"
        "1. Move each folder to its host. Keep no copy of a node's folder: a node must never start from it twice.\n"
        "2. Run start.sh in the folder of each node.\n"
        f"3. odradek profile use {profile}\n"
        f"4. odradek apply {shlex.quote(str(args.dir / 'services.yaml'))} --execute\n"
        "5. Run start.sh in the folders of the registry and the console.\n\n"
        f"Give clients {args.dir / 'ca.pem'}. Keep ca.key and admin.password secret, and back them up.\n"
        f"The certificates expire on {authority.next_expiry:%Y-%m-%d}; --renew issues new ones."
    )
    _show(args, text, layout, authority, _folders(args.dir, layout), profile=profile)


def _check_host_names(layout: Layout) -> None:
    """Refuse such a name now, because later it is in the certificates and the voter set."""
    if rejected := layout.hosts_that_java_rejects():
        raise Usage(
            f"Java's clients refuse TLS connections to {', '.join(rejected)}: use a name with only letters, digits and "
            "inner hyphens, or an IP address"
        )


def _web_address(text: str | None, default: Address) -> Address:
    return default if text is None else parse_host(text, default.port)


def _add_broker(args: argparse.Namespace) -> None:
    layout, authority = directory.read_cluster(args.dir)
    added = _nodes(args, first_id=max(node.id for node in layout.nodes) + 1)
    if len(added) != 1:
        raise Usage("--add needs one host")
    node = added[0]._replace(is_added_voter=args.voter)
    serves_java = not layout.hosts_that_java_rejects()
    layout = layout._replace(nodes=(*layout.nodes, node))
    layout.check()
    if serves_java:
        _check_host_names(layout)
    directory.write_added_broker(args.dir, layout, authority)
    folder = args.dir / node.folder
    text = f"Wrote {folder}. Move it to {node.host}, and run its start.sh. Then run odradek cluster rebalance."
    if node.is_controller:
        text += f"\nTo make it a voter, run this in that folder:\n\n{ADD_CONTROLLER}"
    _show(args, text, layout, authority, [(str(folder), str(node.listeners["CLIENTS"]))])


def _replace(args: argparse.Namespace) -> None:
    if args.hosts or args.racks:
        raise Usage("--replace takes no hosts and no racks: the node keeps its own")
    layout, authority = directory.read_cluster(args.dir)
    node = next((node for node in layout.nodes if node.id == args.replace), None)
    if node is None:
        ids = ", ".join(str(other.id) for other in layout.nodes)
        raise Usage(f"--replace: {args.dir} has the nodes {ids}, and no node {args.replace}")
    directory.write_replacement(args.dir, layout, node, authority)
    folder = args.dir / node.folder
    text = f"Wrote {folder}. Move it to {node.host}, make sure that the old node is stopped, and run its start.sh."
    if node.is_controller:
        text += (
            "\nThen restore its vote. In that folder, run:\n\n"
            f"odradek cluster remove-controller {node.id} --command-config client.properties\n{ADD_CONTROLLER}"
        )
    _show(args, text, layout, authority, [(str(folder), str(node.listeners["CLIENTS"]))])


def _renew(args: argparse.Namespace) -> None:
    if args.hosts or args.racks:
        raise Usage("--renew takes no hosts and no racks: it renews the certificates of all servers")
    layout, authority = directory.read_cluster(args.dir)
    renewed = directory.write_renewed_certificates(args.dir, layout, authority)
    text = (
        f"Wrote certificates that expire on {authority.next_expiry:%Y-%m-%d}.\n\n{_folder_table(renewed, layout)}\n"
        "On each host, replace the server's tls.pem with the one in its folder. No server needs a restart."
    )
    _show(args, text, layout, authority, _folders(renewed, layout))


def _folders(parent: Path, layout: Layout) -> list[tuple[str, str]]:
    """The folder of each server, with the address at which clients reach that server."""
    nodes = [(str(parent / node.folder), str(node.listeners["CLIENTS"])) for node in layout.nodes]
    return nodes + [(str(parent / name), f"https://{address}") for name, address in layout.web_servers.items()]


def _folder_table(parent: Path, layout: Layout) -> str:
    return table(("FOLDER", "ADDRESS"), _folders(parent, layout))


def _show(
    args: argparse.Namespace,
    text: str,
    layout: Layout,
    authority: Authority,
    folders: list[tuple[str, str]],
    **more: str,
) -> None:
    show_result(
        args.output,
        text,
        cluster_id=layout.cluster_id,
        folders=[{"folder": folder, "address": address} for folder, address in folders],
        certificates_expire=f"{authority.next_expiry:%Y-%m-%d}",
        **more,
    )
