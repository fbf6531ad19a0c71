"""This module sets up Iceberg catalogs for tests and benches, and reads their tables with a second engine.

Invariant: a catalog is an SQLite file, and its warehouse is a directory or a bucket on the loopback address.
"""

import json
import os
import subprocess
from decimal import Decimal
from pathlib import Path

from tests.support.peers import unavailable
from tests.support.seaweed import BUCKET, KEY_ID, KEY_SECRET

CLICKHOUSE = "import chdb, sys; sys.stdout.buffer.write(chdb.query(sys.argv[1], 'JSONCompactEachRow').bytes())"
NO_CLOUD = {"AWS_EC2_METADATA_DISABLED": "true"}
"""Without this variable, the AWS library in pyarrow may ask a metadata service for its defaults."""


def catalog_properties(home: Path, s3_port: int | None = None) -> dict[str, str]:
    """pyiceberg's settings for a catalog in `home`. With `s3_port`, the tables are in the bucket of that server."""
    properties = {"uri": f"sqlite:///{home}/catalog.db", "warehouse": f"file://{home}/warehouse"}
    if s3_port is not None:
        properties |= {
            "warehouse": f"s3://{BUCKET}/warehouse",
            "s3.endpoint": f"http://127.0.0.1:{s3_port}",
            "s3.region": "us-east-1",  # Without a region, pyiceberg asks AWS for that of the bucket.
            "s3.access-key-id": KEY_ID,
            "s3.secret-access-key": KEY_SECRET,
        }
    return properties


def configured(home: Path, properties: dict[str, str]) -> dict[str, str]:
    """Write pyiceberg's configuration file with the catalog `lake`, and return the variables for a command."""
    (home / ".pyiceberg.yaml").write_text(
        "catalog:\n  lake:\n" + "".join(f"    {name}: {value}\n" for name, value in properties.items())
    )
    return os.environ | NO_CLOUD | {"PYICEBERG_HOME": str(home), "TMPDIR": str(home)}


def directory_of(table) -> Path:
    """The directory of a table whose warehouse is local."""
    return Path(table.location().removeprefix("file://"))


def clickhouse(query: str, directory: Path, metadata_location: str) -> list[list]:
    """The rows of a query in which TABLE stands for the table in a directory. ClickHouse has its own Iceberg reader."""
    python = os.environ.get("FRAMEWORKS_PYTHON")
    if not python:
        unavailable("needs ClickHouse (chdb): see tests/frameworks/requirements.txt")
    metadata = f"metadata/{metadata_location.rpartition('/')[2]}"
    table = f"icebergLocal('{directory}', SETTINGS iceberg_metadata_file_path = '{metadata}')"
    command = [os.path.abspath(python), "-c", CLICKHOUSE, query.replace("TABLE", table)]
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=300, cwd=directory, env=os.environ | NO_CLOUD, check=False
    )
    assert done.returncode == 0, done.stderr
    return [json.loads(line, parse_float=Decimal) for line in done.stdout.splitlines()]
