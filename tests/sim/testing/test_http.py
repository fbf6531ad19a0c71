"""Services listen, call one another and call stand-ins, with the usual libraries for HTTP."""

import asyncio
import json
import urllib.request
from functools import partial

import httpx
import pytest
import requests
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError

from odradek.io.web.registry.memory import InMemoryRegistry
from odradek.sim.testing import ScenarioFailed, simulate

QUIET = {"seeds": [0], "faults": "none", "nodes": 1}
PAYMENTS = "https://payments.example"

SHOP = f"""
import contextlib, os, httpx, prometheus_client
from starlette.applications import Starlette
from starlette.responses import JSONResponse
from starlette.routing import Route

ORDERS = prometheus_client.Counter("orders", "orders taken")
taken = []

async def order(request):
    taken.append(await request.json())
    ORDERS.inc()
    async with httpx.AsyncClient() as client:
        charge = await client.post("{PAYMENTS}/charges", json=taken[-1])
    return JSONResponse({{"taken": len(taken), "charge": charge.json()}})

@contextlib.asynccontextmanager
async def lifespan(app):
    prometheus_client.start_http_server(9100)
    yield
    with open(os.environ["LOG"], "a") as log:
        log.write('"shut down"\\n')

app = Starlette(routes=[Route("/orders", order, methods=["POST"])], lifespan=lifespan)
"""


def blocking_clients(responses):
    responses.append(requests.post("http://shop:8000/orders", json="b", timeout=5).json())
    responses.append(httpx.post("http://localhost:8000/orders", json="c").json())
    with urllib.request.urlopen("http://shop:9100/metrics") as metrics:
        responses.append(b"orders_total 3.0" in metrics.read())
    responses.append(requests.post(f"{PAYMENTS}/charges", json="d", timeout=5).json())
    responses.append(httpx.post(f"{PAYMENTS}/charges", json="e").json())


async def shop(folder, world):
    await world.create_topic("t")
    await world.produce("t", ["x"], seconds=0)
    world.serve_http(PAYMENTS, lambda request: (201, [request.client, request.json()]))
    log = world.ledger()
    service = world.spawn("uvicorn shop:app --port 8000", cwd=folder, env={"LOG": log})
    await asyncio.sleep(1)
    async with httpx.AsyncClient(base_url="http://shop:8000") as client:
        assert (await client.post("/orders", json="a")).json() == {"taken": 1, "charge": ["shop-1", "a"]}
        world.spawn(blocking_clients, responses := [], name="caller")
        await asyncio.sleep(1)
        assert [response["taken"] for response in responses[:2]] == [2, 3]
        assert responses[2:] == [True, ["caller-1", "d"], ["caller-1", "e"]]

        service.kill()
        await asyncio.sleep(0.1)
        with pytest.raises(httpx.ConnectError):
            await client.post("/orders", json="lost")
        await asyncio.sleep(2)
        assert (await client.post("/orders", json="f")).json()["taken"] == 1
    assert list(log) == []
    service.stop()
    await asyncio.sleep(1)
    assert list(log) == ["shut down"]


def test_a_service_under_uvicorn_is_called_killed_and_stopped(tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)

    first, _ = simulate(partial(shop, tmp_path), [0, 1], faults="none", nodes=1)
    (again,) = simulate(partial(shop, tmp_path), **QUIET)

    assert first.digest == again.digest


def paying(orders):
    with requests.Session() as session:
        while orders:
            try:
                session.post(f"http://payments/charges?order={orders[0]}", timeout=2)
                del orders[0]
            except requests.Timeout:
                pass


def registering(ids):
    def record(*fields):
        fields = [{"name": name, "type": "int"} for name in fields]
        return Schema(json.dumps({"type": "record", "name": "Order", "fields": fields}), "AVRO")

    client = SchemaRegistryClient({"url": "http://localhost:8081"})
    ids.append(client.register_schema("orders-value", record("id")))
    ids.append(client.get_latest_version("orders-value").schema_id)
    try:
        client.register_schema("orders-value", record("id", "amount"))
    except SchemaRegistryError as error:
        ids.append(error.http_status_code)


async def stand_ins(world):
    await world.create_topic("t")
    await world.produce("t", ["x"], seconds=0)
    charged = []
    world.serve_http("http://payments", lambda request: charged.append(int(request.query["order"])), timeouts=0.3)
    world.serve_http("http://localhost:8081", InMemoryRegistry())
    world.spawn(paying, orders := list(range(20)))
    world.spawn(registering, ids := [])
    while orders:
        await asyncio.sleep(1)
    assert set(charged) == set(range(20))
    assert len(charged) > 20
    assert ids == [1, 1, 409]

    world.serve_http("broken:80", lambda request: request.json())
    with pytest.raises(ValueError, match="broken:80 has a stand-in already"):
        world.serve_http("http://broken", print)
    await asyncio.to_thread(requests.get, "http://broken", timeout=1)


def test_a_stand_in_times_out_after_it_has_acted_and_its_error_fails_the_run():
    with pytest.raises(ScenarioFailed, match="JSONDecodeError") as failure:
        simulate(stand_ins, **QUIET)

    assert "acted on POST /charges from paying-1, but its response was lost" in [
        event.text for event in failure.value.run.events
    ]
