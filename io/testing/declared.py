"""This module creates the schemas, topics and records that `init` or `--init` declares.

Invariant: the declarations stay as they were read, so a reset can use them again.
"""

from collections.abc import Callable
from copy import deepcopy
from functools import cache

from odradek.io.base.errors import Failed
from odradek.io.tools.apply.declarations import Declared

type Warn = Callable[[list[str]], None]


def provide(declared: Declared, brokers: str, registry_url: str | None, warn: Warn) -> None:
    """Create the declared schemas, topics and records. Raises `Failed`."""
    declared = deepcopy(declared)
    if registry_url and declared.schemas:
        _register(declared, registry_url, warn)
        _encode(declared, registry_url)
    if declared.has_resources:
        from odradek.io.tools.apply.populate import populate  # noqa: PLC0415 - start-up time

        warn(populate(brokers, declared))
    else:
        warn(declared.warnings)


def _register(declared: Declared, url: str, warn: Warn) -> None:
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
