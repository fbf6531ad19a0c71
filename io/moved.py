"""This module keeps the import paths of earlier releases working for the modules that have moved since.

Its finder is the last in `sys.meta_path`, so only an import that would otherwise fail reaches it.

Invariant: an old name gives the same module object as the new name, never a second copy.
"""

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType

PREFIX = "odradek.io."

MOVED_INTO = {
    "base": "clock encodings heap oauth properties signals system system_linux system_portable system_support "
    "tls.contexts tls.stores tls.subjects",
    "broker": "addresses cleaning cleaning_worker compiled datadir dialling disk driver files first_users inbox "
    "listening net notes outbox request_time secured serve syncing systemd tls",
    "broker.startup": "addresses client_listener environment first_users process providers ready start_options systemd",
    "broker.logs": "log_stream notes warning_rate",
    "broker.storage": "cleaning cleaning_worker datadir disk disk_operations failed_sync files held_files "
    "own_names presence reading syncing",
    "broker.network": "dialling frame_budget inbox listening load_failures net outbox progress request_time",
    "tools": "backup balance lag offline",
    "web": "console registry",
    "cli": "shims",
    "cli.start": "cluster_dev dev dev_control fault machine run serve starting",
    "cli.records": "consume consume_in_group consume_shared decoder_options export formats produce reading "
    "record_schemas sql sql_csv sql_prompt",
    "cli.manage": "apply apply_report apply_schemas apply_subjects group group_explain group_settings "
    "group_waiting keep_local lag_status replay replicas reset schema schema_files storage topic txn",
    "cli.operate": "broker check cluster format health kafka_releases losses members partition random_uuid "
    "rebalance upgrade",
    "cli.access": "acl quota tokens user",
    "cli.recover": "backup log mirror mirror_options mirror_run restore restore_bucket restore_report trash",
    "cli.services": "console lag registry web_options",
    "cli.installation": "compile completion mypyc_build profile version",
    "cli.shared": "configured lazily letter_options listening listings places profile_files progress "
    "registry_options tables terminal",
    "tools.apply": "declared populate",
    "tools.formats": "formulas json_files jsonlines moments prometheus",
    "tools.groups": "offset_files offset_reset rebalances",
    "tools.replay": "dead_letters latest_values letter_headers",
    "tools.topics": "retention topic_order",
}
"""Maps each package to the space-separated names of the modules and packages that moved into it from its parent
package, without being renamed."""

RENAMED = {
    "base.exchange": "base.http.exchange",
    "broker.tls": "broker.network.tls",
    "cli.desk": "cli.start.dev",
    "cli.joined": "cli.records.consume_in_group",
    "cli.jsonlines": "tools.formats.jsonlines",
    "cli.moments": "tools.formats.moments",
    "client_admin": "client.admin.topics",
    "deploy.environment": "broker.environment",
    "http": "broker.metrics",
    "lag.glance": "cli.manage.lag_status",
    "lag.service": "cli.services.lag",
    "machine": "broker.supervisor",
    "registry.machine": "web.registry.rules",
    "tools.replay_conflicts": "tools.replay.conflicts",
    "tools.replay_progress": "tools.replay.progress",
    "tools.reporting": "base.reporting",
    "web.console.connect_secrets": "base.masking",
    "web.exchange": "base.http.exchange",
    "tools.sql.shapes": "tools.values.shapes",
}

CLIENT = ("errors", "fetcher", "link", "member", "producer", "security")
"""The names for which the module `client_NAME` of release 0.2.0 is now `client.NAME`. Every other `client_NAME` is now
`client.admin.NAME`."""

OFFLINE_IN_CORE = ("lost_markers", "overlay", "patching", "quorum", "recovering", "repair", "salvage", "survey")
"""The modules of the package `offline` (in release 0.3.0, `tools.offline`) that are now in `odradek.core.offline`."""


def present_name(old: str) -> str | None:
    """Return the current name of a module or package that was released as `old`, or None if it has not moved."""
    moved = _name_after_one_move(old)
    return None if moved is None else present_name(moved) or moved


def _name_after_one_move(old: str) -> str | None:
    """Return the name to which a module or package has moved from `old`. It may have moved on from there."""
    if not old.startswith(PREFIX):
        return None
    package, _, module = old.removeprefix(PREFIX).rpartition(".")
    if package in ("offline", "tools.offline") and module in OFFLINE_IN_CORE:
        return f"odradek.core.offline.{module}"
    names = dict(RENAMED)
    for home, moved in MOVED_INTO.items():
        parent, dot, _ = home.rpartition(".")
        names |= {f"{parent}{dot}{name}": f"{home}.{name}" for name in moved.split()}
    head = old = old.removeprefix(PREFIX)
    while head:
        if head in names:
            return PREFIX + names[head] + old.removeprefix(head)
        head = head.rpartition(".")[0]
    if old.startswith("client_"):
        name = old.removeprefix("client_")
        return f"{PREFIX}client.{name}" if name in CLIENT else f"{PREFIX}client.admin.{name}"
    return None


class MovedModules:
    """A finder for `sys.meta_path` that resolves the old name of a module to its present name."""

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        present = present_name(name)
        if present is None:
            return None
        from importlib.util import find_spec  # noqa: PLC0415 - start-up time

        found = find_spec(present)
        if found is None:
            return None
        if found.submodule_search_locations is not None:  # An empty package, so that its modules come here too.
            return ModuleSpec(name, None, is_package=True)
        return ModuleSpec(name, AliasLoader(present), origin=found.origin)  # type: ignore[arg-type]


class AliasLoader:
    """An import loader for the old name of a moved module: it loads the module under its current name, `present`,
    instead."""

    def __init__(self, present: str) -> None:
        self._present = present

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(self._present)

    def get_code(self, name: str) -> CodeType:
        """Return code that runs the module under its present name. `python -m` needs this, and the scripts that
        `odradek shims` wrote use `python -m` with an old name."""
        return compile(f"import runpy; runpy.run_module({self._present!r}, run_name='__main__')", name, "exec")
