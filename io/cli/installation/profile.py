"""The command `odradek profile` saves the address and credentials of a cluster under a name.

Invariant: no secret is printed.
"""

import os

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.http.urls import split_urls
from odradek.io.base.masking import is_secret_setting, without_url_credentials
from odradek.io.base.named_files import inherited_descriptor
from odradek.io.base.paths import exists, is_visible
from odradek.io.base.text import shown
from odradek.io.cli.shared import profile_files
from odradek.io.cli.shared.listings import output_option, show_errors, show_result, show_rows
from odradek.io.cli.shared.profile_files import READ_ONLY, REGISTRY_URL, SERVERS
from odradek.io.cli.shared.target import (
    BROKERS_VARIABLE,
    PROFILE_VARIABLE,
    REGISTRY_PREFIX,
    REGISTRY_VARIABLE,
    Choice,
    Target,
    merge,
    resolve,
)
from odradek.io.cli.shared.terminal import Parser, client_for, run, security_options, verbs, warn_harmless

PROG = "odradek profile"


def main(argv: list[str]) -> int:
    """Run `odradek profile …`; returns the exit code."""
    table = {
        "create": (create, "save the address and the credentials of a cluster under a name"),
        "use": (use, "choose the profile for commands that name no cluster"),
        "list": (listing, "list the profiles"),
        "describe": (describe, "show a profile, without its secrets"),
        "delete": (delete, "remove a profile"),
    }
    return run(lambda rest: verbs(PROG, "Names for clusters.", table, rest), argv)


def _parser(verb: str, summary: str, example: str) -> Parser:
    parser = Parser(f"{PROG} {verb}", summary, f"example:\n  {PROG} {verb} {example}")
    output_option(parser)
    return parser


def create(argv: list[str]) -> int:
    """Run `odradek profile create`, which saves brokers, a login and a registry under a name."""
    summary = "Save brokers, a schema registry, and the properties for TLS and SASL from the options and variables."
    parser = _parser("create", summary, "prod -b kafka:9093 --command-config client.properties")
    parser.add_argument("name", metavar="NAME")
    parser.add_argument("-b", "--brokers", "--bootstrap-server", metavar="HOST:PORT,…", help="brokers (the file's)")
    parser.add_argument("--registry", metavar="URL", help="the schema registry; may have USER:PASSWORD@ (the file's)")
    parser.add_argument("--registry-ca", metavar="FILE", help="the CA certificates to trust for it (the system's)")
    parser.add_argument("--read-only", action="store_true", help="refuse every change, including commits of offsets")
    parser.add_argument("--force", action="store_true", help="replace a profile of this name")
    security_options(parser)
    args = parser.parse_args(argv)
    if exists(profile_files.path_of(args.name)) and not args.force:
        raise Failed(f"the profile {args.name} exists already: add --force to replace it")
    # A new profile inherits no address: it would silently pair one cluster with a part of another.
    addressing = (BROKERS_VARIABLE, REGISTRY_VARIABLE)
    environment = {name: value for name, value in os.environ.items() if name not in addressing} | {PROFILE_VARIABLE: ""}
    target = resolve(
        Choice(args.brokers, None, args.command_config, args.client_properties, args.registry), environment
    )
    if target.is_default:
        raise Usage("name the brokers with -b, or with bootstrap.servers in the file of --command-config")
    client_for(target, timeout_s=1.0, streams=False).close()  # This checks the properties, without a connection.
    properties = target.security | _registry_properties(target, args.registry_ca)
    properties = {name: _anchored(name, value) for name, value in properties.items()}
    if args.read_only or target.why_read_only:
        properties[READ_ONLY] = "true"
    pipes = [name for name, value in properties.items() if inherited_descriptor(value) is not None]
    warn_harmless(
        f"{name} names a pipe that later commands will not have: the profile keeps only its path." for name in pipes
    )
    profile_files.save(args.name, {SERVERS: target.brokers, **properties})
    show_result(args.output, f"Created profile {args.name}.", profile=args.name, result="created")
    return 0


def _registry_properties(target: Target, ca: str | None) -> dict[str, str]:
    """The properties with which a profile names the target's registry. Raises `Usage` and OSError."""
    url = target.registry.url
    try:
        if url is not None:
            split_urls(url, "a registry")
    except ValueError as error:
        raise Usage(f"--registry: {error}") from None
    if ca:
        os.stat(ca)
    security = merge(target.registry.security, {"ssl.truststore.location": ca} if ca else {})
    return ({REGISTRY_URL: url} if url else {}) | {REGISTRY_PREFIX + name: value for name, value in security.items()}


def _anchored(name: str, value: str) -> str:
    """Make the path in a file property absolute, because a profile is used from any directory."""
    return os.path.abspath(value) if name.endswith((".location", ".file")) and is_visible(value) else value


def use(argv: list[str]) -> int:
    """Run `odradek profile use`, which sets or clears the current profile."""
    parser = _parser("use", "Choose the profile for commands that name no cluster.", "prod")
    parser.add_argument("name", nargs="?", metavar="NAME")
    parser.add_argument("--none", action="store_true", help="use no profile")
    args = parser.parse_args(argv)
    if args.none == (args.name is not None):
        raise Usage("give either the name of a profile or --none")
    if not args.none:
        profile_files.load(args.name)
    profile_files.choose(args.name)
    text = "Using no profile." if args.none else f"Using profile {args.name}."
    show_result(args.output, text, profile=args.name, result="current")
    return 0


def listing(argv: list[str]) -> int:
    """Run `odradek profile list`, which lists the profiles and marks the current one."""
    args = _parser("list", "List the profiles.", "-o json").parse_args(argv)
    rows, errors = [], []
    for name in profile_files.names():
        is_current = name == profile_files.current()
        mark = is_current if args.output == "json" else "*" * is_current
        try:
            rows.append((name, profile_files.load(name)[SERVERS], mark))
        except (Failed, Usage, OSError) as error:
            errors.append(error)
    show_rows(args.output, "PROFILE BROKERS CURRENT", rows)
    return show_errors(errors)


def describe(argv: list[str]) -> int:
    """Run `odradek profile describe`, which prints a profile without its secrets."""
    parser = _parser("describe", "Show the file and the properties of a profile, without its secrets.", "prod")
    parser.add_argument("name", metavar="NAME")
    args = parser.parse_args(argv)
    properties = {
        key: "[hidden]" if is_secret_setting(key) else without_url_credentials(value)
        for key, value in profile_files.load(args.name).items()
    }
    path = str(profile_files.path_of(args.name))
    text = "\n".join(map(shown, [f"# {path}", *(f"{key}={value}" for key, value in properties.items())]))
    show_result(args.output, text, profile=args.name, file=path, properties=properties)
    return 0


def delete(argv: list[str]) -> int:
    """Run `odradek profile delete`, which removes the file of a profile."""
    parser = _parser("delete", "Remove a profile.", "prod")
    parser.add_argument("name", metavar="NAME")
    args = parser.parse_args(argv)
    profile_files.existing(args.name).unlink()
    if profile_files.current() == args.name:
        profile_files.choose(None)
    show_result(args.output, f"Deleted profile {args.name}.", profile=args.name, result="deleted")
    return 0
