"""This service publishes each reservation. With BUG=replies-first, it does not wait for that."""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from kafka import KafkaProducer

IS_HASTY = os.environ["BUG"] == "replies-first"
producer = KafkaProducer(bootstrap_servers=os.environ["ODRADEK_BROKERS"], acks="all", linger_ms=500 * IS_HASTY)


class Stock(BaseHTTPRequestHandler):
    def do_POST(self):
        sent = producer.send("reservations", self.rfile.read(int(self.headers["content-length"])))
        if not IS_HASTY:
            sent.get()
        self.send_response(204)
        self.end_headers()


ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Stock).serve_forever()
