"""Reads the HTTP pages of a process on this machine; metrics are parsed by Prometheus's own Python client."""

import re
from contextlib import closing
from http.client import HTTPConnection

from prometheus_client.parser import text_string_to_metric_families

WAIT_S_MAX = 90.0


def http_port(ready_line: str) -> int:
    return int(re.findall(r"metrics at http://127\.0\.0\.1:(\d+)/metrics", ready_line)[0])


def get(port: int, path: str, timeout_s: float = WAIT_S_MAX) -> tuple[int, str]:
    """Request a path from a local HTTP server, and return the status and the body."""
    with closing(HTTPConnection("127.0.0.1", port, timeout=timeout_s)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()


def status_under(host: str, port: int) -> int:
    """The status of /metrics for a request with this Host header."""
    with closing(HTTPConnection("127.0.0.1", port, timeout=WAIT_S_MAX)) as connection:
        connection.request("GET", "/metrics", headers={"Host": host})
        return connection.getresponse().status


def parsed(page: str) -> dict[str, float]:
    """Each value by `name`, or `name{label=value,…}`.  Raises ValueError for an invalid page."""
    found = {}
    for family in text_string_to_metric_families(page):
        for sample in family.samples:
            labels = ",".join(f"{name}={value}" for name, value in sample.labels.items())
            key = f"{sample.name}{{{labels}}}" if labels else sample.name
            if key in found:
                raise ValueError(f"{key} occurs twice")
            found[key] = sample.value
    return found


def scrape(port: int, timeout_s: float = WAIT_S_MAX) -> dict[str, float]:
    """The parsed metrics of a node.  Raises ValueError for an error status too."""
    status, page = get(port, "/metrics", timeout_s)
    if status != 200:
        raise ValueError(f"status {status}: {page}")
    return parsed(page)
