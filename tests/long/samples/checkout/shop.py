"""A shop that takes orders from users who have logged in, and cancels an order if its payment is refused."""

import json
import os
import sqlite3
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from kafka import KafkaProducer

TOKEN = "made-up-token"
has_work = threading.Event()
database_lock = threading.Lock()
database = sqlite3.connect(os.environ["DATABASE"], isolation_level=None, check_same_thread=False)


def query(statement, *values):
    with database_lock:
        return database.execute(statement, values).fetchall()


class Shop(BaseHTTPRequestHandler):
    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if self.path == "/login":
            self.respond(200, {"token": TOKEN})
        elif self.headers["authorization"] != f"Bearer {TOKEN}":
            self.respond(401, {})
        else:
            [(order,)] = query("insert into orders values (null, ?, 'pending', 0) returning id", body["item"])
            has_work.set()
            self.respond(201, {"id": order})

    def respond(self, status, value):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())


def charge(order):
    """Return the new status. A call without a response may have charged the order, so it is repeated."""
    request = Request("http://pay/charges", json.dumps({"order": order}).encode(), {"Idempotency-Key": str(order)})
    while True:
        try:
            urlopen(request, timeout=30).close()
            return "paid"
        except HTTPError:
            return "cancelled"
        except OSError:
            time.sleep(5)


query("create table if not exists orders (id integer primary key, item text, status text, announced int)")
producer = KafkaProducer(acks="all")
threading.Thread(target=HTTPServer(("", 8080), Shop).serve_forever, daemon=True).start()
while True:
    has_work.clear()
    for (order,) in query("select id from orders where status = 'pending'"):
        query("update orders set status = ? where id = ?", charge(order), order)
    for order, status in query("select id, status from orders where status != 'pending' and not announced"):
        producer.send(status, json.dumps({"order": order}).encode()).get()
        query("update orders set announced = 1 where id = ?", order)
    has_work.wait()
