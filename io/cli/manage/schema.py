"""The command `odradek schema` lists, shows, registers, checks, configures and deletes the schemas of a registry.

Invariant: `check` changes nothing, and ends with 0 only if the schema is valid and compatible.
"""

import argparse
import json
import re
from http import HTTPStatus

from odradek.io.base.errors import Failed
from odradek.io.base.text import shown
from odradek.io.cli.manage.schema_files import FOLLOW_HELP, entries_of, reference, register_imports
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option
from odradek.io.cli.shared.record_options import add_import_option
from odradek.io.cli.shared.registry_options import REGISTRY
from odradek.io.cli.shared.registry_options import add_registry_options as add_registry_options  # noqa: PLC0414 - its former path
from odradek.io.cli.shared.registry_options import registry_client as registry_client  # noqa: PLC0414 - its former path
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.target import REGISTRY_VARIABLE
from odradek.io.cli.shared.terminal import (
    Parser,
    int_range,
    positive,
    profile_option,
    put,
    run,
    security_options,
    verbs,
    warn_harmless,
)
from odradek.io.tools.apply.declarations import DeclaredSchema
from odradek.io.tools.destructive import steps
from odradek.io.tools.destructive.steps import DestructiveStep
from odradek.io.web.extras import require
from odradek.io.web.registry.client import NoAnswer, RegistryClient, Version
from odradek.io.web.registry.errors import Code, InvalidSchema, RegistryError
from odradek.io.web.registry.files import SchemaFile, read_source, with_imports
from odradek.io.web.registry.formats.parsing import LEVELS, bounded_depth, incompatibilities, parse
from odradek.io.web.registry.jsontext import INT_MAX
from odradek.io.web.registry.source import AVRO, KINDS, PROTOBUF, Source, pretty

ADVICE = {
    401: f"name the registry and use a --profile, or put USER:PASSWORD@ into the URL, best in {REGISTRY_VARIABLE}",
    Code.NO_SUBJECT: "`odradek schema list` shows the subjects",
    Code.NO_VERSION: "`odradek schema list SUBJECT` shows the versions",
}


def main(argv: list[str]) -> int:
    """Run `odradek schema …`; returns the exit code."""
    return run(_verb, argv)


def explained(error: RegistryError) -> Failed:
    """Convert an error of the registry to `Failed`, with advice for the user where there is any."""
    if isinstance(error, NoAnswer):
        return Failed(f"{error} (see --registry)")
    text = shown(str(error))
    return Failed(f"{text.rstrip('.')}: {ADVICE[error.code]}" if error.code in ADVICE else text)


def _verb(argv: list[str]) -> int:
    known = {
        "list": (_list, "list the subjects, or the versions of one"),
        "show": (_show, "print a schema"),
        "register": (_register, "add a schema to a subject"),
        "check": (_check, "find out whether a schema would break readers"),
        "config": (_config, "show or set the level of compatibility"),
        "delete": (_delete, "delete a subject, or one version"),
    }
    try:
        return verbs("odradek schema", "Work with the schemas of a registry.", known, argv)
    except RegistryError as error:
        raise explained(error) from None


def _list(argv: list[str]) -> int:
    parser = _parser("list", "List the newest version of each subject, or all versions of one.", "", "orders-value")
    parser.add_argument("subject", nargs="?", metavar="SUBJECT")
    args = parser.parse_args(argv)
    client = registry_client(args)
    if args.subject is None:
        versions = client.latest()
    else:
        versions = [client.version(args.subject, number) for number in client.versions(args.subject)]
    rows = [(version.subject, version.version, version.id, version.source.kind) for version in versions]
    put(
        _json([_version_fields(version) for version in versions])
        if args.output == "json"
        else table(("SUBJECT", "VERSION", "ID", "TYPE"), rows)
    )
    return 0


def _show(argv: list[str]) -> int:
    parser = _parser("show", "Print a schema.", "orders-value > order.avsc", "orders-value --version 2", "--id 7")
    parser.add_argument("subject", nargs="?", metavar="SUBJECT")
    parser.add_argument("--version", metavar="N", type=_version, help="which version (latest)")
    parser.add_argument("--id", metavar="N", type=int_range(0, INT_MAX), help="the schema with this id")
    args = parser.parse_args(argv)
    if (args.subject is None) == (args.id is None) or (args.version and args.subject is None):
        parser.error("name either a subject, with or without --version, or an --id")
    client = registry_client(args)
    if args.subject is None:
        identity, source = {"id": args.id}, client.source(args.id)
    else:
        stored = client.version(args.subject, args.version or "latest")
        identity, source = _version_fields(stored), stored.source
    text = re.sub(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]", lambda control: f"\\u{ord(control[0]):04x}", pretty(source))
    put(_json(identity | source.fields()) if args.output == "json" else f"{text}\n")
    return 0


def _register(argv: list[str]) -> int:
    examples = (
        "orders-value order.avsc",
        "orders-value order.proto -I protos",
        "orders-value order.proto --reference money.proto=money:1",
    )
    parser = _parser("register", "Add a schema to a subject, unless the subject has it.", *examples)
    parser.add_argument("subject", metavar="SUBJECT")
    parser.add_argument("file", metavar="FILE", help="the schema; - is standard input")
    parser.add_argument("--normalize", action="store_true", help="sort what has no order before comparing and storing")
    _add_schema_options(parser)
    args = parser.parse_args(argv)
    client, source = registry_client(args), read_source(args.file, args.type, args.reference)
    if args.import_path and (file := with_imports(args.file, source, args.import_path)).imported:
        if reasons := _objections_with_imports(args, client, args.subject, file):
            return _verdict(args, args.subject, client.level(args.subject), reasons)
        source = register_imports(client, file)
    known = client.find(args.subject, source, normalize=args.normalize)
    try:
        client.register(args.subject, source, normalize=args.normalize)
    except RegistryError as error:
        if error.status != HTTPStatus.CONFLICT:
            raise
        reasons = client.objections(args.subject, source) or [str(error)]
        return _verdict(args, args.subject, client.level(args.subject), reasons)
    stored = known or client.find(args.subject, source, normalize=args.normalize)
    if stored is None:
        raise Failed("the schema was registered, but the registry does not find it now")
    text = (
        f"{shown(stored.subject)}: {'already ' * bool(known)}registered as version {stored.version}, id {stored.id}\n"
    )
    put(_json(_version_fields(stored) | {"new": not known}) if args.output == "json" else text)
    if known and (latest := max(client.versions(stored.subject))) != stored.version:
        warn_harmless(
            [f"Producers still get version {latest}, the latest. To withdraw it, use odradek schema delete --version."]
        )
    return 0


def _check(argv: list[str]) -> int:
    summary = "Check a schema against a subject, or against files without a registry.  Exit code 1 lists what breaks."
    parser = _parser("check", summary, "orders-value order.avsc", "order.avsc --against old.avsc --level FULL")
    parser.usage = "%(prog)s SUBJECT FILE [OPTIONS]\n       %(prog)s FILE --against FILE [OPTIONS]"
    parser.add_argument("names", nargs="+", metavar="[SUBJECT] FILE", help="the subject, and the file or -")
    parser.add_argument("--version", metavar="N", type=_version, help="only against this version of the subject")
    parser.add_argument("--against", metavar="FILE", action="append", help="an earlier schema; may be repeated")
    parser.add_argument("--level", metavar="LEVEL", type=str.upper, choices=LEVELS, help="with --against (BACKWARD)")
    _add_schema_options(parser)
    args = parser.parse_args(argv)
    if len(args.names) != (1 if args.against else 2):
        parser.error("name a subject and a file, or a file and --against")
    if (args.version or args.reference) if args.against else args.level:
        parser.error("--level goes with --against; --version and --reference go with a subject, and -I with both")
    subject, args.file = args.names[0], args.names[-1]
    source = read_source(args.file, args.type, args.reference)
    if args.against:
        return _check_files(args, source)
    client = registry_client(args)
    if args.import_path and (file := with_imports(args.file, source, args.import_path)).imported:
        if args.version:
            parser.error("--version and -I exclude each other: name the imports with --reference")
        reasons = _objections_with_imports(args, client, subject, file)
    else:
        reasons = client.objections(subject, source, args.version)
    against = f"version {args.version} of {subject}" if args.version else subject
    try:
        client.versions(subject)
    except RegistryError as error:
        if error.code != Code.NO_SUBJECT:
            raise
        against += ", which has no versions yet"
    return _verdict(args, against, client.level(subject), reasons)


def _objections_with_imports(
    args: argparse.Namespace, client: RegistryClient, subject: str, file: SchemaFile
) -> list[str]:
    """Return the reasons why the registry would refuse a schema or one of its imports. It cannot judge a schema whose
    imports it lacks, so they are planned as by `apply`, and nothing is changed."""
    from odradek.io.cli.manage.apply_schemas import SchemaPlanner  # noqa: PLC0415 - start-up time
    from odradek.io.tools.apply.plan import Change  # noqa: PLC0415

    reasons = []

    def judge(change: Change) -> bool:
        try:
            change.validate()
        except Failed as error:
            reasons.append(str(error))
        return True

    def refuse(unchecked: list[str]) -> None:
        raise Failed(unchecked[0])

    given = [f"{name}={target}:{'latest' if number < 0 else number}" for name, target, number in args.reference]
    schema = DeclaredSchema(args.file, subject, text=file.source.text, type=file.source.kind, references=given)
    planner = SchemaPlanner(client, entries_of(schema, file), judge, refuse)
    for entry in planner.schemas:
        planner.plan(entry)
    return reasons


def _check_files(args: argparse.Namespace, source: Source) -> int:
    sources = [(args.file, source), *((path, read_source(path, args.type, ())) for path in args.against)]
    if any(schema.kind != AVRO for _, schema in sources):
        require("registry", "odradek schema check --against")
    level = args.level or "BACKWARD"
    parsed = []
    for path, file_schema in sources:
        # An earlier release in a tree of its own must not get the imports of the new one.
        file = with_imports(path, file_schema, args.import_path, beside_first=file_schema is not source)
        try:
            parsed.append(parse(file_schema.kind, file_schema.text, file.imports))
            if file_schema is source:
                with bounded_depth():
                    parsed[0].validate(fields=file_schema.kind == PROTOBUF)
        except InvalidSchema as error:
            raise Failed(shown(f"{path}: {file.explained(error)}")) from None
    pairs = zip(args.against, parsed[1:], strict=True)
    reasons = [reason for path, old in pairs for reason in incompatibilities(level, parsed[0], old, path)]
    return _verdict(args, ", ".join(args.against), level, reasons)


def _config(argv: list[str]) -> int:
    summary = "Show or set the level of compatibility of a subject, or of the registry."
    parser = _parser("config", summary, "", "orders-value --level FULL", "orders-value --reset")
    parser.add_argument("subject", nargs="?", metavar="SUBJECT")
    parser.add_argument("--level", metavar="LEVEL", type=str.upper, choices=LEVELS, help=f"set it: {', '.join(LEVELS)}")
    parser.add_argument("--reset", action="store_true", help="remove its own config, so that the default holds")
    args = parser.parse_args(argv)
    if args.level and args.reset:
        parser.error("--level and --reset exclude each other")
    if args.subject == "":
        parser.error("SUBJECT is empty")
    client = registry_client(args)
    if args.level:
        client.set_level(args.subject, args.level)
    elif args.reset:
        client.reset_config(args.subject)
    level = args.level or client.level(args.subject)
    if level == "NONE" and (args.level or args.reset):
        what = f"This sets the compatibility of {shown(args.subject or 'the registry')} to NONE."
        unchecked = "Until then, schemas are accepted that consumers cannot read."
        announce(f"Registry {client.url}", DestructiveStep(what, "Another level can be set again.", (unchecked,)))
    text = shown(f"{args.subject or 'the registry'}: {level}") + "\n"
    put(_json({"subject": args.subject, "compatibilityLevel": level}) if args.output == "json" else text)
    return 0


def _delete(argv: list[str]) -> int:
    summary = "Delete a subject, or one version.  Records can still be decoded, unless it is permanent."
    parser = _parser("delete", summary, "orders-value --version 2", "orders-value --permanent")
    parser.add_argument("subject", metavar="SUBJECT")
    parser.add_argument("--version", metavar="N", type=_version, help="only this version, or latest (all)")
    parser.add_argument("--permanent", action="store_true", help="also remove the ids that no other subject has")
    args = parser.parse_args(argv)
    client, subject, version = registry_client(args), args.subject, args.version
    if version == "latest":
        version = client.version(subject).version
    try:
        versions = client.delete(subject, version)
    except RegistryError as error:
        if not args.permanent or error.code not in (Code.SUBJECT_DELETED, Code.VERSION_DELETED):
            raise
    if args.permanent:
        versions = client.delete(subject, version, permanent=True)
    which = f"version{'s' * (len(versions) != 1)} {', '.join(map(str, versions))}"
    announce(f"Registry {client.url}", steps.deleting_schemas(subject, versions, permanent=args.permanent))
    text = shown(f"{subject}: deleted {which}{' permanently' * args.permanent}") + "\n"
    result = {"subject": subject, "versions": versions, "permanent": args.permanent}
    put(_json(result) if args.output == "json" else text)
    return 0


def _verdict(args: argparse.Namespace, against: str, level: str, reasons: list[str]) -> int:
    name = "the schema" if args.file == "-" else args.file
    head = (
        f"{name} is not compatible with {against} ({level}):"
        if reasons
        else f"{name} is compatible with {against} ({level})"
    )
    text = "\n  - ".join(map(shown, [head, *reasons])) + "\n"
    put(_json({"is_compatible": not reasons, "level": level, "messages": reasons}) if args.output == "json" else text)
    return 1 if reasons else 0


def _parser(verb: str, summary: str, *examples: str) -> Parser:
    prog = f"odradek schema {verb}"
    parser = Parser(prog, summary, "\n".join(["examples:", *(f"  {prog} {example}".rstrip() for example in examples)]))
    add_registry_options(parser, REGISTRY)
    parser.add_argument(
        "--timeout", metavar="S", type=positive, default=30.0, help="how long each attempt may wait (30)"
    )
    profile_option(parser)
    security_options(parser)
    output_option(parser, "one document")
    return parser


def _add_schema_options(parser: Parser) -> None:
    parser.add_argument("--type", type=str.upper, choices=KINDS, help="the format (from the file's name and content)")
    add_import_option(parser, FOLLOW_HELP)
    parser.add_argument(
        "--reference",
        metavar="NAME=SUBJECT[:N]",
        type=reference,
        action="append",
        default=[],
        help="the type, $ref or import NAME is version N (latest) of SUBJECT; may be repeated",
    )


def _version(text: str) -> int | str:
    return text if text == "latest" else int_range(1, INT_MAX)(text)


def _version_fields(version: Version) -> dict[str, object]:
    return {"subject": version.subject, "version": version.version, "id": version.id, "schemaType": version.source.kind}


def _json(value: object) -> str:
    return json.dumps(value, indent=2) + "\n"
