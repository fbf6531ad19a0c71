"""This module builds and runs the container image. `install ROOT` creates the paths that Apache's, Confluent's and
Bitnami's images have, and `run ROOT` is the image's command, with the defaults of `apache/kafka`.

Invariant: every path is below ROOT, so both commands can be tried without a container.
"""

import os
import sys
import tempfile
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import NoReturn

from odradek.core.config.setting import ConfigError
from odradek.io.base.launcher import for_this_host
from odradek.io.base.paths import exists, is_dir
from odradek.io.base.properties import BadProperties, parse, read_properties
from odradek.io.broker.startup.environment import cluster_id, variables
from odradek.io.broker.startup.process import SERVE
from odradek.io.broker.storage.datadir import MARKER
from odradek.io.deploy import (
    APACHES_DEFAULT,
    BUILT_IN,
    CLUSTER_ID,
    COMMAND,
    DATA,
    KAFKAS_DATA,
    MOUNTED,
    SINGLE_NODE,
    TOOLS,
    bitnami,
)
from odradek.io.deploy.settings_file import write_settings
from odradek.io.main import main


def install(root: Path) -> int:
    """Create the container image's directories, default files and scripts below `root`. Returns the exit code."""
    from odradek.io.deploy.layout import write_layout  # noqa: PLC0415 - a node starts without the client

    write_layout(root)
    return main(["shims", str(root / TOOLS)])


def cluster_id_in(environment: Mapping[str, str]) -> str:
    """Return the cluster id that the environment variables set, or else the default id of Kafka's image. Raises
    `ConfigError`."""
    return cluster_id(environment) or CLUSTER_ID


def mounted_file(root: Path, environment: Mapping[str, str]) -> Path | None:
    """Return the settings file that the user has mounted, at Apache's path or at one of Bitnami's, or None."""
    return root / MOUNTED if exists(root / MOUNTED) else bitnami.config_file(root, environment, "server.properties")


def data_directory(root: Path, for_bitnami: bool) -> Path:
    """Choose the data directory of a node without `log.dirs`: the one that has data, or else the one on a volume."""
    usual = root / next((name for name in KAFKAS_DATA if is_dir(root / name)), DATA)
    bitnamis = root / bitnami.DATA
    for directory in (usual, bitnamis):
        if exists(directory / MARKER):
            return directory
    for directory in (bitnamis, usual):  # Docker always puts DATA on a volume, so Bitnami's path comes first.
        if any(path.is_mount() for path in (directory, *directory.parents) if root in path.parents):
            return directory
    return bitnamis if for_bitnami else usual


def arguments(root: Path, environment: Mapping[str, str], original: Mapping[str, str] | None = None) -> list[str]:
    """Return the options with which the image runs `odradek serve`. The built-in settings file is used only if there is
    no other source of settings.  `original` is the environment before Bitnami's variables were translated."""
    original = original or environment
    settings = variables(environment)
    path = mounted_file(root, original) or (None if settings else _default_file(root))
    options = ["--env", "--kafka-lines"]
    if path and exists(path):
        settings |= read_properties(str(path))
        options.append(f"--config={path}")
    directory = partial(data_directory, root, bitnami.is_used(root, original))  # Unused ones may be unreadable.
    if path == root / APACHES_DEFAULT:
        options += _kept_directory(root, settings, directory())
    elif _is_edited(root, APACHES_DEFAULT):
        print(f"odradek: warning: {root / APACHES_DEFAULT} is ignored: {path or 'KAFKA_*'} applies", file=sys.stderr)
    if settings.keys().isdisjoint(("log.dirs", "log.dir", "metadata.log.dir")):
        options.append(f"--override=log.dirs={directory()}")
    if settings.keys().isdisjoint(("listeners", "advertised.listeners")):
        options += [
            "--override=listeners=PLAINTEXT://:9092",
            "--override=advertised.listeners=PLAINTEXT://localhost:9092",
        ]
    return options


def _default_file(root: Path) -> Path:
    """The settings file of a node that has neither variables nor a mounted file."""
    is_apaches = _is_edited(root, APACHES_DEFAULT) and not _is_edited(root, BUILT_IN)
    return root / (APACHES_DEFAULT if is_apaches else BUILT_IN)


def _is_edited(root: Path, name: str) -> bool:
    """Whether the user has changed or replaced one of the image's settings files."""
    original = parse(SINGLE_NODE) | ({} if name == BUILT_IN else {"log.dirs": str(root / KAFKAS_DATA[0])})
    try:
        return read_properties(str(root / name)) != original
    except (BadProperties, OSError) as error:  # The node reports that, if it uses the file.
        return not isinstance(error, FileNotFoundError)


def _kept_directory(root: Path, settings: Mapping[str, str], directory: Path) -> list[str]:
    """The option that keeps a node with the file `APACHES_DEFAULT` in the image's own data `directory`, if it needs
    one: `log.dirs` may be just the file's original value, and earlier images ignored the file."""
    named = settings.get("log.dirs", settings.get("log.dir", "")).strip()
    if named and named != str(root / KAFKAS_DATA[0]):
        if exists(Path(named, MARKER)) or not exists(directory / MARKER):
            return []
        print(f"odradek: warning: {named} is not used, because this node has its data in {directory}", file=sys.stderr)
    return [f"--override=log.dirs={directory}"] if named else []


def run(root: Path, assignments: list[str]) -> NoReturn:
    """Run a node.  `assignments` are further variables, as NAME=VALUE."""
    try:
        for name, equals, value in (text.partition("=") for text in assignments):
            if not name or not equals:
                raise ConfigError(COMMAND, "each argument must be VARIABLE=VALUE")
            os.environ[name] = value
        original = dict(os.environ)
        if bitnami.is_used(root, original):
            _prepare_as_bitnami(root, original)
        os.environ["CLUSTER_ID"] = cluster_id_in(os.environ)
        serve(arguments(root, os.environ, original))
    except ConfigError as error:
        sys.exit(f"odradek: {error.name}: {error.message}")
    except (BadProperties, OSError) as error:
        sys.exit(f"odradek: {error}")


def serve(options: list[str]) -> NoReturn:
    """Replace this process by `odradek serve`.  Only a new interpreter can use the compiled modules of the image,
    because this one may have imported some of them from their sources."""
    sys.stdout.flush()
    command = for_this_host([*SERVE, *options])
    os.execv(command[0], command)


def _prepare_as_bitnami(root: Path, original: Mapping[str, str]) -> None:
    """Do what Bitnami's image does before it starts Kafka, and replace its variables by those of Apache's image."""
    translation = bitnami.Translation(root, original, mounted_file(root, original))
    translation.write_client_files()
    bitnami.run_init_scripts(root)
    os.environ.clear()
    os.environ.update(translation.environment)
    if controllers := translation.own["KAFKA_INITIAL_CONTROLLERS"]:
        _format_controller(arguments(root, os.environ, original), controllers)


def _format_controller(serve_arguments: list[str], initial_controllers: str) -> None:
    """Format the new data directory of a controller for a dynamic quorum (KIP-853).  Exits if that fails."""
    from odradek.io.broker.serve import CannotStart, options, properties_of  # noqa: PLC0415 - start-up time

    try:
        settings = properties_of(options(serve_arguments))
    except CannotStart as error:
        sys.exit(f"odradek: {error}")
    if "controller" not in settings.get("process.roles", "controller"):
        return
    with tempfile.NamedTemporaryFile() as file:
        write_settings(Path(file.name), settings)
        identity = [f"--cluster-id={cluster_id_in(os.environ)}", f"--initial-controllers={initial_controllers}"]
        if exit_code := main(["format", f"--config={file.name}", "--ignore-formatted", *identity]):
            sys.exit(exit_code)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["install", home]:
            sys.exit(install(Path(home).absolute()))
        case ["run", home, *rest]:
            run(Path(home), rest)
    sys.exit("usage: python -m odradek.io.deploy.image install|run ROOT")
