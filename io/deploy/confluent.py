"""This module implements the scripts of Confluent's image, which Testcontainers' modules for Python, Go and Node run
and edit.

`configure` turns the variables into a file, `launch` runs a node with that file, and `run` does both, with `ensure`
between them.

Invariant: lines that are appended to `configure` or `ensure` run before the node starts; the modules format the data
directory there.
"""

import os
import sys
from pathlib import Path
from typing import NoReturn

from odradek.core.config.setting import ConfigError
from odradek.core.config.values import parse_broker
from odradek.io.base.paths import exists
from odradek.io.base.properties import BadProperties, read_properties
from odradek.io.broker.serve import CannotStart, options, properties_of
from odradek.io.broker.storage.datadir import MARKER
from odradek.io.deploy import image
from odradek.io.deploy.settings_file import write_settings

SETTINGS = "etc/kafka/kafka.properties"


def configure(root: Path) -> int:
    """Implement the script `configure` of Confluent's image: write the settings from the environment into a properties
    file."""
    properties = properties_of(options(image.arguments(root, os.environ)))
    if properties.get("zookeeper.connect", "").startswith("localhost:"):
        del properties["zookeeper.connect"]  # A ZooKeeper in this very container serves a cluster of one node.
    write_settings(root / SETTINGS, properties)
    return 0


def launch(root: Path) -> NoReturn:
    """Run a node with the settings that `configure` wrote.

    A data directory that is already formatted keeps its cluster id, because the Testcontainers module for Go formats it
    with a random one.
    """
    config = parse_broker(read_properties(str(root / SETTINGS)))
    cluster_id = image.cluster_id_in(os.environ)
    for name in [name for name in os.environ if name.startswith("KAFKA_") or name == "CLUSTER_ID"]:
        del os.environ[name]  # The file has these settings, and a script may have changed it.
    if not exists(Path(config.log_dirs[0], MARKER)):
        os.environ["CLUSTER_ID"] = cluster_id
    image.serve(["--env", "--kafka-lines", f"--config={root / SETTINGS}"])


if __name__ == "__main__":
    try:
        match sys.argv[1:]:
            case ["configure", top]:
                sys.exit(configure(Path(top)))
            case ["launch", top]:
                launch(Path(top))
    except ConfigError as error:
        sys.exit(f"odradek: {error.name}: {error.message}")
    except (BadProperties, CannotStart, OSError) as error:
        sys.exit(f"odradek: {error}")
    sys.exit("usage: python -m odradek.io.deploy.confluent configure|launch ROOT")
