"""The scripts, paths and default files of Apache's, Confluent's and Bitnami's images, which our image replaces.

Each script either works, or says what to do. Start scripts may run it, or read it with `.` in bash or in plain sh.

Invariant: every path is below `root`.
"""

import os
import shlex
import sys
from pathlib import Path

from odradek.io import deploy
from odradek.io.deploy import bitnami

WORKING_DIRECTORY = "home/appuser"
"""It is that of Confluent's image. The other two work in `/`, so it has links for their relative paths."""
LINKED_FROM_THERE = ("bin", "etc", "opt", "usr", "__cacert_entrypoint.sh", "entrypoint.sh", "run.sh")

CONFIG_DIRECTORIES = ("opt/kafka/config", "etc/kafka")

JAVA_PROGRAMS = (
    "connect-distributed connect-mirror-maker connect-plugin-path connect-standalone kafka-consumer-perf-test "
    "kafka-e2e-latency kafka-jmx kafka-metadata-shell kafka-mirror-maker kafka-producer-perf-test "
    "kafka-streams-application-reset kafka-verifiable-consumer kafka-verifiable-producer"
)
NO_JAVA = "this image has no Java: keep Kafka's image for the service that runs this program"
NO_ZOOKEEPER = "this image has no ZooKeeper, and its broker needs none: remove this command"
NO_LIBRARY = "this image lacks Bitnami's shell libraries: set KAFKA_CFG_* variables, and run /run.sh"

RUN_ARGUMENTS = 'exec "$@"'
BASH_CONFIG = '[ "${TRACE:-}" != true ] || set -x'


def write_layout(root: Path) -> None:
    """Create all paths apart from the shims of Kafka's tools."""
    for directory in (
        deploy.DATA,
        "etc/kafka/secrets",
        Path(deploy.MOUNTED).parent,
        bitnami.DATA,
        bitnami.MOUNTED_CONFIG,
    ):
        (root / directory).mkdir(parents=True, exist_ok=True)
    for name, text in _default_files(root).items():
        _new(root / name).write_bytes(os.fsencode(text))
    for name, text in (_apache(root) | _confluent(root) | _bitnami(root) | _absent_programs()).items():
        _new(root / name).write_bytes(os.fsencode(f"#!/bin/bash\n{text}\n"))
        (root / name).chmod(0o755)
    _new(root / "opt/bitnami/kafka/bin").symlink_to("../../kafka/bin")
    for name in ("entrypoint.sh", "run.sh"):
        _new(root / name).symlink_to(f"opt/bitnami/scripts/kafka/{name}")
    for name in LINKED_FROM_THERE:
        _new(root / WORKING_DIRECTORY / name).symlink_to(f"../../{name}")


def _default_files(root: Path) -> dict[str, str]:
    """Bitnami's own server.properties is left out, because the image takes a file there for a mounted one."""
    server = f"{deploy.SINGLE_NODE}log.dirs={root / deploy.KAFKAS_DATA[0]}\n"
    client = "bootstrap.servers=localhost:9092\n"
    files = {deploy.APACHES_DEFAULT: server, f"{bitnami.CONFIG}/kraft/server.properties": server}
    files[f"{bitnami.CONFIG}/server.properties.original"] = server
    for directory in CONFIG_DIRECTORIES:
        files[f"{directory}/server.properties"] = files[f"{directory}/kraft/server.properties"] = server
        files[f"{directory}/producer.properties"] = client
        files[f"{directory}/consumer.properties"] = f"{client}group.id=test-consumer-group\n"
    # This one has no log.dirs, because scripts that use it with earlier images have their data in ./odradek-data.
    return files | {deploy.BUILT_IN: deploy.SINGLE_NODE}


def _apache(root: Path) -> dict[str, str]:
    run = f"exec {_python('image', 'run', root)}"
    cluster_id = "${CLUSTER_ID:-${KAFKA_CLUSTER_ID:-" + deploy.CLUSTER_ID + "}}"
    return {
        "__cacert_entrypoint.sh": RUN_ARGUMENTS,
        deploy.COMMAND: f'{run} "$@"',
        "etc/kafka/docker/bash-config": BASH_CONFIG,
        "etc/kafka/docker/configureDefaults": f"export CLUSTER_ID={cluster_id}",
        "etc/kafka/docker/configure": "# launch reads the variables itself.",
        "etc/kafka/docker/launch": run,
    }


def _confluent(root: Path) -> dict[str, str]:
    home = deploy.CONFLUENT
    beside = shlex.quote(str(root / home))
    return {
        f"{home}/bash-config": BASH_CONFIG,
        f"{home}/configure": f"{_python('confluent', 'configure', root)} || exit",
        f"{home}/ensure": "# A place for checks before the start.  launch formats the data directory if needed.",
        f"{home}/launch": f"exec {_python('confluent', 'launch', root)}",
        f"{home}/run": f"set -e\n{beside}/configure\n{beside}/ensure\nexec {beside}/launch",
        **{f"{deploy.TOOLS}/{name}": f'exec {_python("waiting")} "$@"' for name in ("cub", "dub", "ub")},
    }


def _bitnami(root: Path) -> dict[str, str]:
    home = "opt/bitnami/scripts"
    libraries = ("kafka-env", "libbitnami", "libfile", "libfs", "libkafka", "liblog", "libos")
    return {
        f"{home}/kafka/entrypoint.sh": RUN_ARGUMENTS,
        f"{home}/kafka/setup.sh": "# run.sh does all that is needed.",
        f"{home}/kafka/run.sh": f'exec {_python("image", "run", root)} "$@"',
        f"{deploy.TOOLS}/wait-for-port": f'exec {_python("waiting", "wait-for-port")} "$@"',
        **{f"{home}/{name}.sh": _refusal(f"{name}.sh", NO_LIBRARY) for name in libraries},
    }


def _absent_programs() -> dict[str, str]:
    advice = dict.fromkeys(JAVA_PROGRAMS.split(), NO_JAVA)
    advice |= dict.fromkeys(("zookeeper-server-start", "zookeeper-shell"), NO_ZOOKEEPER)
    return {f"{deploy.TOOLS}/{name}{ending}": _refusal(name, advice[name]) for name in advice for ending in ("", ".sh")}


def _python(module: str, *arguments: object) -> str:
    return shlex.join((sys.executable, "-P", "-m", f"odradek.io.deploy.{module}", *map(str, arguments)))


def _refusal(name: str, advice: str) -> str:
    return f"echo {shlex.quote(f'{name}: {advice}')} >&2\nfalse"


def _new(path: Path) -> Path:
    """Make room for a new file at `path`, and return it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    return path
