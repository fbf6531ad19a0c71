"""A shop with a login, carts with serial ids, and a checkout that honours an idempotency key. BUG plants a bug."""

import json
import os
import sqlite3
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs
from urllib.request import Request, urlopen

BUG = os.environ["BUG"]
COOKIE = "session=made-up-cookie-43"
TOKEN = "made-up-token-44"
database = sqlite3.connect(os.environ["DATA"] + "/shop.db", isolation_level=None)
database.execute("create table if not exists carts (id integer primary key, item text unique)")


class Shop(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        print(self.path, body, self.headers["cookie"], self.headers["authorization"])
        if self.path == "/login":
            self.respond(
                200 if parse_qs(body)["password"] == ["made-up&password-42"] else 401, {"data": {"jwt": TOKEN}}
            )
        elif (self.headers["cookie"], self.headers["authorization"]) != (COOKIE, f"Bearer {TOKEN}"):
            self.respond(401, {})
        elif self.path == "/carts":
            database.execute("insert or ignore into carts (item) values (:item)", json.loads(body))
            (cart,) = database.execute("select id from carts where item = :item", json.loads(body)).fetchone()
            self.respond(201, {"id": cart})
        else:
            self.check_out(int(self.path.split("/")[2]))

    def check_out(self, cart):
        (item,) = database.execute("select item from carts where id = ?", [cart]).fetchone()
        headers = {} if BUG == "forgets-key" else {"idempotency-key": self.headers["idempotency-key"]}
        urlopen(Request(f"{os.environ['PAY']}/charges", json.dumps({"item": item}).encode(), headers)).read()
        self.respond(200, {})

    def respond(self, status, value):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("set-cookie", f"{COOKIE}; HttpOnly; Secure")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Shop).serve_forever()
