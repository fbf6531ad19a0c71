"""This module reads the settings of a node, for commands that concern a node on this machine."""

import os

from odradek.core.configs import BrokerConfig, ConfigError, parse_broker
from odradek.io.base.errors import Failed
from odradek.io.base.properties import BadProperties, read_properties
from odradek.io.broker.providers import resolved


def configuration(path: str) -> BrokerConfig:
    """The settings in a server.properties file.  Raises `Failed`, or OSError with the name of the file."""
    try:
        return parse_broker(resolved(read_properties(path), os.environ))
    except BadProperties as error:
        raise Failed(str(error)) from None
    except ConfigError as error:
        raise Failed(f"{error.name}: {error.message}") from None
