"""This module has the defaults of a node whose data is thrown away. Such a node serves a test: it need not wait for its
disk, and it should show what will happen on Kafka."""

from collections.abc import Mapping

EMULATE_VARIABLE = "ODRADEK_EMULATE_KAFKA"
DURABILITY = "replicated"
DATA_FOLDER = "data"
"""The data directory of a `Broker` within its home. If the node owns that home (`--owned`), its data is thrown away."""


def temporary_defaults(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the replaced defaults, for `parse_broker`. Raises ValueError."""
    return {"durability": DURABILITY, "emulate.kafka": str(emulates_by_default(environment)).lower()}


def emulates_by_default(environment: Mapping[str, str]) -> bool:
    """Return the default of `emulate.kafka` for data that is thrown away. Raises ValueError."""
    if not environment.get(EMULATE_VARIABLE):
        return True
    from odradek.io.base.quantities import boolean  # noqa: PLC0415 - start-up time

    return boolean(EMULATE_VARIABLE, environment[EMULATE_VARIABLE])
