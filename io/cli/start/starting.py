"""The steps that `run`, `dev` and `cluster dev` share beside the start of their brokers: declared topics and records,
the ready line in JSON, and exiting with the parent process.

Invariant: an invalid file is reported before any process starts.
"""

import argparse
import os
from functools import cache

from odradek.io.base.errors import Failed
from odradek.io.base.parent import end_with_parent
from odradek.io.broker.startup.ready import ready_line
from odradek.io.cli.shared.terminal import discard_output, warn
from odradek.io.testing import Broker, Cluster
from odradek.io.tools.apply.declarations import Declared
from odradek.io.tools.apply.declared import read_declared


def prepare(args: argparse.Namespace, registry: bool) -> Declared:
    """Apply `--exit-with-parent`, and read the topics, schemas and records that `--init` and KAFKA_CREATE_TOPICS
    declare. Raises `Failed`.

    `registry` is whether the command runs a schema registry.
    """
    if args.exit_with_parent:
        end_with_parent()
    return read_declared([args.init] if args.init else [], os.environ, registry)


def print_ready(*lines: str) -> None:
    """Print the lines that say that the brokers are ready. If the output is closed, the brokers run on."""
    try:
        print(*lines, sep="\n", flush=True)
    except BrokenPipeError:
        discard_output()


def provide(declared: Declared, brokers: str, registry_url: str | None = None) -> None:
    """Create the declared schemas, topics and records. Raises `Failed`."""
    if registry_url and declared.schemas:
        _register(declared, registry_url)
        _encode(declared, registry_url)
    if declared.has_resources:
        from odradek.io.tools.apply.populate import populate  # noqa: PLC0415 - start-up time

        warn(populate(brokers, declared))
    else:
        warn(declared.warnings)


def _register(declared: Declared, url: str) -> None:
    from odradek.io.cli.manage.apply_schemas import SchemaPlanner  # noqa: PLC0415 - they need an extra
    from odradek.io.tools.apply.plan import Change  # noqa: PLC0415
    from odradek.io.web.registry.client import RegistryClient  # noqa: PLC0415

    def execute_at_once(change: Change) -> bool:
        change.execute()
        return True

    planner = SchemaPlanner(RegistryClient(url), declared.schemas, execute_at_once, warn)
    for schema in planner.schemas:
        try:
            planner.plan(schema)
        except Failed as error:
            raise Failed(f"{schema.origin}: {error}") from None


def _encode(declared: Declared, url: str) -> None:
    """Replace the JSON of the keys and values that have a schema by their encoded bytes."""
    from odradek.io.web.registry.client import RegistryClient  # noqa: PLC0415 - they need an extra
    from odradek.io.web.registry.decoding import Decoder  # noqa: PLC0415
    from odradek.io.web.registry.encoding import Unencodable  # noqa: PLC0415
    from odradek.io.web.registry.errors import RegistryError  # noqa: PLC0415
    from odradek.io.web.registry.writing import WritingSchemas  # noqa: PLC0415

    encoder_of = cache(WritingSchemas(Decoder(RegistryClient(url))).encoder)
    for index, part in declared.unencoded:
        origin, record = declared.records[index]
        try:
            data = encoder_of(record.topic, part, f"{record.topic}-{part}", None)(getattr(record, part), [])
        except (Unencodable, RegistryError) as error:
            raise Failed(f"{origin}: the {part}: {error}") from None
        except Failed as error:
            raise Failed(f"{origin}: {error}") from None
        declared.records[index] = origin, record._replace(key=data) if part == "key" else record._replace(value=data)


def ready_json(brokers: Broker | Cluster, **urls: str) -> str:
    """Return the JSON line that `--ready-json` prints. It has the same fields as that of `odradek serve`."""
    cluster_id = brokers.cluster_id if isinstance(brokers, Cluster) else brokers.ready_line.rpartition(" ")[2]
    return ready_line(brokers.bootstrap_servers, cluster_id, **urls)
