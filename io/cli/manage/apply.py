"""The command `odradek apply` shows how a cluster differs from files of declarations, and with `--execute` makes it
match them. With `--export`, it prints the declarations of a cluster.

Invariant: nothing changes if a file has an invalid entry, or one that would change something outside its scope. After
that, an error ends only its own change, and the removals.
"""

import argparse
from functools import partial
from importlib.resources import files

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.text import shown
from odradek.io.cli.manage.apply_report import DRIFT_EXIT_CODE, Report
from odradek.io.cli.manage.apply_schemas import SchemaPlanner
from odradek.io.cli.manage.apply_subjects import read_schemas, read_subjects, record_hidden_subjects
from odradek.io.cli.manage.replicas import set_replicas
from odradek.io.cli.manage.schema_files import FOLLOW_HELP, with_imported_entries
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_errors
from odradek.io.cli.shared.record_options import add_import_option
from odradek.io.cli.shared.registry_options import add_registry_options, registry_client
from odradek.io.cli.shared.target import REGISTRY_VARIABLE
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, put, run, warn_harmless
from odradek.io.client import Client, missing
from odradek.io.client.admin.notes import note_hidden_topics
from odradek.io.client.errors import ClientError
from odradek.io.tools.apply.declarations import Declared
from odradek.io.tools.apply.declared import read_declared
from odradek.io.tools.apply.deleting_settings import can_delete_records
from odradek.io.tools.apply.export import document_of, inherited_from_files, yaml_text
from odradek.io.tools.apply.last_applied import LastApplied
from odradek.io.tools.apply.outside_scope import changes_outside_scope
from odradek.io.tools.apply.plan import Consent, Options, Plan
from odradek.io.tools.apply.planning import plan_cluster
from odradek.io.tools.apply.reading import SCHEMAS, read_cluster
from odradek.io.tools.apply.scope_warnings import scope_mistakes, scope_warnings
from odradek.io.tools.formats.jsonlines import row_line

EXAMPLES = """examples:
  odradek apply --export > cluster.yaml
  odradek apply cluster.yaml --strict           # has anything drifted?
  odradek apply cluster.yaml --execute
  odradek apply teams/ --prune --execute"""


def main(argv: list[str]) -> int:
    """Run `odradek apply`; returns the exit code."""
    return run(_run, argv)


def _parser() -> Parser:
    parser = Parser(
        "odradek apply",
        "Make a cluster match files of topics, settings, users, ACLs, quotas and schemas.  Only --prune removes any.\n"
        f"The exit code is 0 if the cluster matches, {DRIFT_EXIT_CODE} if it differs, and 1 after an error.",
        EXAMPLES,
    )
    add = parser.add_argument
    flag = partial(add, action="store_true")
    add("files", nargs="*", metavar="FILE", help="YAML or JSON lines; a folder of such files; - for standard input")
    flag("--execute", help="make the changes; without this, only show them")
    flag("--strict", help="what the files do not declare is drift too")
    flag("--prune", help="reset and remove what the files do not declare; users and ACLs only within a scope")
    for consent in Consent:
        about = f"also make changes that {consent.effect}"
        add(consent.value, dest="consents", action="append_const", const=consent, default=[], help=about)
    about = "a principal of the nodes or of this command, which --prune spares; may be repeated"
    add("--protect", metavar="User:NAME", type=_principal, action="append", default=[], help=about)
    flag("--remember", help="store the declared values; one that is the same as last time removes no data")
    flag("--allow-if-changed", help="--remember, and let a changed value shorten a retention or remove replicas")
    flag("--export", help="print the declarations of the cluster, without secrets")
    flag("--json-schema", help="print the JSON Schema of the YAML format, for editors")
    output_option(parser, "one object for each difference")
    add_import_option(parser, FOLLOW_HELP)
    add_registry_options(parser)
    add_cluster_options(parser, streams=True)
    return parser


def _principal(text: str) -> str:
    if not all(text.partition(":")):
        raise argparse.ArgumentTypeError(f"{text!r} is not a principal: write User:NAME")
    return text


def _run(argv: list[str]) -> int:
    parser = _parser()
    args = parser.parse_args(argv)
    args.remember |= args.allow_if_changed
    if args.export or args.json_schema:
        has_others = args.execute or args.strict or args.prune or args.consents or args.protect or args.remember
        if args.files or has_others or (args.export and args.json_schema):
            raise Usage("--export and --json-schema only print: use one alone, and redirect its output with > FILE")
    elif not args.files:
        parser.error("name a FILE, or get a first one with --export")
    if Consent.TOPIC_DELETION in args.consents and not args.prune:
        raise Usage(f"{Consent.TOPIC_DELETION.value} has no effect without --prune")
    if args.json_schema:
        put(files("odradek.io.tools.apply").joinpath("cluster.schema.json").read_bytes())
        return 0
    with missing.optional():  # The plan and the export decide the exit code.
        return _export(args) if args.export else _apply(args)


def _export(args: argparse.Namespace) -> int:
    registry = registry_client(args) if args.registry else None
    with client(args) as connected:
        note_hidden_topics(connected)
        state = read_cluster(connected, Declared(), partial(read_schemas, registry) if registry else None)
        if registry is not None:
            record_hidden_subjects(registry, Declared(), state)
        inherited = inherited_from_files(state)
    document, left_out = document_of(state.declared)
    warnings = [f"Missing from this export: {subject}." for subject in state.skipped]
    lacking = f"Missing from this export: what is inherited from the brokers' files, {', '.join(inherited)}."
    if args.output == "json":
        put(row_line(document))
    else:
        comments = [*(f"Missing from this export: {subject}." for subject in state.gaps), *warnings, *left_out]
        comments += [f"Incomplete: {part}." for part in missing.noted()]
        if inherited:
            comments.append(lacking)
        if state.declared.schemas:
            comments.append("Missing from this export: the ids, metadata and rules of schemas, and deleted versions.")
        put("".join(f"# {shown(comment)}\n" for comment in comments) + (yaml_text(document) or "topics: []\n"))
    # JSON has no comments, so only the warning can name them.
    if any(args.output == "json" or can_delete_records(setting.partition("=")[0]) for setting in inherited):
        warnings.append(lacking)
    warn_harmless(warnings)
    return show_errors([*(f"the export lacks {subject}: {error}" for subject, error in state.gaps.items()), *left_out])


def _apply(args: argparse.Namespace) -> int:
    declared = read_declared(args.files, {}, registry=True)
    warn_harmless(declared.warnings)
    if declared.empty_files and args.prune:
        raise Failed(f"--prune would remove all that {declared.empty_files[0]} should declare: fill or delete the file")
    if declared.blank_paths and (args.strict or not args.execute):
        raise Failed(f'nothing can be compared with {declared.blank_paths[0]}: fill it, if only with "topics: []"')
    if declared.records:
        warn_harmless([f"{declared.records[0][0]}: records are skipped, because only --init writes them"])
    with client(args) as connected:
        _check_cluster(connected, declared)
        plan = _make_plan(args, connected, declared)
        if args.strict and (mistake := next(scope_mistakes(declared, plan.state), None)):
            raise Failed(f"{shown(mistake)}, so --strict would find no drift there: correct the scope")
        warn_harmless(map(shown, scope_warnings(declared, plan.state)))
        if outside := changes_outside_scope(plan):
            show_errors(shown(declaration.refusal) for declaration in outside)
            raise Failed("nothing was changed")
        announce(connected, plan.destructive_step(preview=not args.execute), preview=not args.execute)
        report = Report(plan, args.output, is_strict=args.strict, executes=args.execute)
        with plan.state.coverage:
            for step in plan.execute() if args.execute else plan.steps:
                report.show_step(step)
        if args.execute and plan.options.last_applied is not None:
            plan.options.last_applied.save(declared, report.failed_origins)
    return report.finish()


def _check_cluster(connected: Client, declared: Declared) -> None:
    for cluster_id, origin in declared.cluster_ids.items():
        if cluster_id != (actual := connected.cluster(()).id):
            raise Failed(
                f"{origin}: this file belongs to the cluster with the id {shown(cluster_id)}, but "
                f"{connected.cluster_name} has the id {shown(str(actual))}: choose another with -b or --profile"
            )


def _make_plan(args: argparse.Namespace, connected: Client, declared: Declared) -> Plan:
    if args.import_path:
        declared.schemas = with_imported_entries(declared.schemas, args.import_path)
    uses_registry = args.registry and (args.registry_named or declared.schemas)
    registry = registry_client(args) if uses_registry else None
    state = read_cluster(connected, declared, partial(read_subjects, registry) if registry else None)
    last_applied = LastApplied(connected) if args.remember else None
    plan = Plan(declared, state, Options(args.consents, args.prune, args.protect, last_applied, args.allow_if_changed))
    if registry is None:
        for schema in declared.schemas:
            with plan.planning(schema.origin):
                raise Failed(f"a schema needs a registry: name it with --registry or {REGISTRY_VARIABLE}")
    else:
        record_hidden_subjects(registry, declared, state)
        _plan_schemas(plan, SchemaPlanner(registry, declared.schemas, plan.add, warn_harmless))
    with state.coverage:
        plan_cluster(plan, partial(set_replicas, connected, throttle=None))
    return plan


def _plan_schemas(plan: Plan, planner: SchemaPlanner) -> None:
    for schema in planner.schemas:
        with plan.planning(schema.origin):
            planner.plan(schema)
    if SCHEMAS not in plan.state.errors:
        try:
            planner.plan_undeclared(plan)
        except Failed as error:
            plan.state.errors[SCHEMAS] = ClientError(str(error))
