"""This module formats the ready line as JSON, for programs that start a broker. A later release may add fields, but
removes none."""

import json
import os

from odradek.core.types import VERSION


def ready_line(bootstrap_servers: str, cluster_id: str, **urls: str) -> str:
    """Format the line that a broker prints when it is ready to serve, as one JSON object without a line end."""
    fields = {"event": "ready", "bootstrap_servers": bootstrap_servers, "cluster_id": cluster_id}
    return json.dumps({**fields, **urls, "pid": os.getpid(), "version": VERSION})
