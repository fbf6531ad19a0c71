"""Brokers that advertise another address than their own, and a look at what a broker advertises."""

import warnings
from contextlib import contextmanager

from odradek.io.client import Client
from odradek.io.testing import Broker, held_port


@contextmanager
def broker_behind(proxy_address, config=None, protocol="PLAINTEXT"):
    """Run a broker that advertises this HOST:PORT. It does that only because its port is chosen here too."""
    with held_port() as held:
        addresses = {
            "listeners": f"{protocol}://127.0.0.1:{held.getsockname()[1]}",
            "advertised.listeners": f"{protocol}://{proxy_address}",
        }
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", "advertised.listeners: ")
            with Broker(config=(config or {}) | addresses) as broker:
                yield broker


def advertised_at(bootstrap_servers):
    """The addresses of all brokers in the metadata, in the order of their ids and separated by commas."""
    with Client(bootstrap_servers) as client:
        return ",".join(f"{host}:{port}" for _, (host, port) in sorted(client.nodes().items()))
