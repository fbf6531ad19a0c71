"""What the tests of the console put into a cluster, and how they ask for a page without a browser."""

import html
import json
import re
import time
from http.client import HTTPConnection
from typing import NamedTuple
from urllib.parse import urlencode, urlsplit

from odradek.core.records.read import Record
from odradek.io.client.admin.topics import create_topics
from odradek.io.client.producer import Producer

MARKUP = "<img src=x onerror=\"document.title='ran'\"></textarea></pre>{{7*7}}"
WAIT_S = 60


class Answer(NamedTuple):
    status: int
    headers: dict
    body: bytes

    @property
    def text(self):
        """What a reader sees."""
        return " ".join(html.unescape(re.sub(r"<[^>]*>", "", self.body.decode())).split())


def ask(url, form=None, headers=None, body=None):
    """GET, or POST with a valid token."""
    parts, headers = urlsplit(url), headers or {}
    if form is not None:
        body, headers = urlencode({"token": "t", **form}), {"Cookie": "odradek_token=t", **headers}
    connection = HTTPConnection(parts.netloc, timeout=WAIT_S)
    try:
        connection.request("GET" if body is None else "POST", f"{parts.path or '/'}?{parts.query}", body, headers)
        response = connection.getresponse()
        return Answer(response.status, dict(response.getheaders()), response.read())
    finally:
        connection.close()


def record(value, key=None, headers=(), ms=None):
    return Record(0, int(time.time() * 1000) if ms is None else ms, key, value, tuple(headers))


def topic(client, name, records=(), partitions=1, assignment=(), **configs):
    settings = {key.replace("_", "."): str(value) for key, value in configs.items()}
    count = -1 if assignment else partitions
    assert create_topics(client, [name], partitions=count, assignment=assignment, configs=settings) == {name: None}
    write(client, name, records, partitions)


def write(client, name, records, partitions=1):
    """To the partitions in turn."""
    producer = Producer(client, told=lambda delivery: None)
    for index, read_record in enumerate(records):
        producer.put(name, index % partitions, read_record)
    producer.flush()


def order(number, ms=None):
    value = {
        "id": number,
        "status": ("paid", "shipped", "paid", "refunded")[number % 4],
        "total": number * 37 % 500 + 0.5,
        "customer": {"email": f"customer-{number % 17}@example.com", "city": ("Praha", "Zürich", "東京")[number % 3]},
        "items": [{"sku": f"spool-{number % 7}", "count": 1 + number % 3}],
    }
    data = json.dumps(value, ensure_ascii=False).encode()
    return record(data, b"order-%d" % number, [(b"source", b"web" if number % 10 else b"shop")], ms)


def register(registry, subject, schema, kind="AVRO"):
    """The first bytes of a message with this schema."""
    body = json.dumps({"schema": schema if isinstance(schema, str) else json.dumps(schema), "schemaType": kind})
    answer = ask(f"{registry}/subjects/{subject}/versions", headers={"Content-Type": "application/json"}, body=body)
    assert answer.status == 200, answer.body
    return b"\0" + json.loads(answer.body)["id"].to_bytes(4, "big")
