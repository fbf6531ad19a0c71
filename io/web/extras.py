"""This module checks that the packages of an optional extra, such as `console`, are installed."""

from importlib.util import find_spec

from odradek.io.base.errors import Failed
from odradek.io.base.installer import install_command

REGISTRY = (
    *("avro", "bcrypt", "google", "google.protobuf", "google.type", "jsonschema", "jsonschema_specifications"),
    *("msgspec", "regex", "starlette", "uvicorn"),
)
SQL = ("arro3", "duckdb", "numpy", "prompt_toolkit")
ICEBERG = (*SQL, "pyarrow", "pyiceberg")
MODULES = {"registry": REGISTRY, "console": (*REGISTRY, "jinja2"), "sql": SQL, "iceberg": ICEBERG}
"""The modules that each extra installs, by the name of the extra."""


def require(extra: str, command: str) -> None:
    """Raises `Failed` with the command that installs the extra, unless all its modules can be imported."""
    if not all(find_spec(name) for name in MODULES[extra]):
        raise Failed(f"`{command}` needs packages that are not installed: {install_command(extra)}")
