"""Envelopes in the form in which Connect's JsonConverter writes Debezium's types."""

import json

PRICE = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}
AMOUNT = {"type": "struct", "name": "io.debezium.data.VariableScaleDecimal", "fields": []}


def debezium(name, kind="int64"):
    return {"type": kind, "name": f"io.debezium.time.{name}"}


def struct(**fields):
    types = {name: {"type": kind} if isinstance(kind, str) else kind for name, kind in fields.items()}
    return {"type": "struct", "fields": [kind | {"optional": True, "field": name} for name, kind in types.items()]}


def envelope(schema, **payload):
    return json.dumps({"schema": schema, "payload": payload}, separators=(",", ":")).encode()


def change(op, before, after):
    """A change event for a row with `id`, `price`, `day` and `email`."""
    row = struct(id="int32", price=PRICE, day=debezium("Date", "int32"), email="string")
    schema = struct(before=row, after=row, source=struct(table="string"), op="string")
    return envelope(schema, before=before, after=after, source={"table": "orders"}, op=op)
