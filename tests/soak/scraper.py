"""This module scrapes the metrics of the brokers of a soak run, and keeps the watched quantities of each process.

Invariant: a broker that does not respond is no error, because it may be killed or paused; an invalid response is one.
"""

import threading
from contextlib import ExitStack
from http.client import HTTPException
from typing import Any

from odradek.io.testing import Broker, held_port
from tests.soak.growth import SCRAPES_MIN, growing, quantities
from tests.support.scraping import WAIT_S_MAX, scrape

INTERVAL_S = 2.0


class Scraper:
    """`lives` has the scrapes by the number of the broker and the start time of its process."""

    def __init__(self) -> None:
        self.ports: list[int] = []
        self.lives: dict[tuple[int, float], list[dict[str, float]]] = {}
        self.invalid: dict[int, str] = {}

    def watching(self, kind: type[Broker], stack: ExitStack) -> type[Broker]:
        """A kind of broker that is scraped.  Each gets a port that stays reserved while it is down."""
        ports = self.ports

        class Scraped(kind):
            def __init__(self, **options: Any) -> None:
                super().__init__(**options)
                self.http_port = stack.enter_context(held_port()).getsockname()[1]
                ports.append(self.http_port)

            def launch(self) -> None:
                self.config["http.listener"] = str(self.http_port)
                super().launch()

        return Scraped

    def run(self, stop: threading.Event) -> None:
        """Scrape until the main phase ends; the last scrape waits for slow brokers, since all run by then."""
        while not stop.wait(INTERVAL_S):
            self._scrape(INTERVAL_S)
        self._scrape(WAIT_S_MAX / len(self.ports))

    def _scrape(self, timeout_s: float) -> None:
        for number, port in enumerate(self.ports):
            try:
                if metrics := scrape(port, timeout_s):  # Empty if the broker was killed within the headers.
                    life = self.lives.setdefault((number, metrics["process_start_time_seconds"]), [])
                    life.append(quantities(metrics))
            except OSError, HTTPException:
                continue
            except (ValueError, KeyError) as error:
                self.invalid[number] = f"broker {number}: invalid metrics: {error!r}"

    def verdict(self, seconds: float) -> tuple[dict[str, int], list[str]]:
        """Counts and complaints.  Growth is judged only if the run was ordered for enough `seconds`: a short run must
        not get another verdict because its machine is slow."""
        long = seconds >= SCRAPES_MIN * INTERVAL_S
        judged = [(number, life) for (number, _), life in self.lives.items() if long and len(life) >= SCRAPES_MIN]
        grown = [f"broker {number}: {what}" for number, life in judged for what in growing(life)]
        counts = {"scrapes": sum(map(len, self.lives.values())), "processes judged for growth": len(judged)}
        return counts, [*self.invalid.values(), *grown]
