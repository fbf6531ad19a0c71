"""What the console costs: `python -m tests.bench.console [--topics N] [--groups N]`.

It starts `odradek dev`, fills its broker, and asks a second console, with default options, for each page.
"""

import argparse
import html
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from signal import SIGCONT, SIGSTOP
from statistics import median
from urllib.parse import urlencode

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit
from odradek.io.client.admin.topics import create_topics
from tests.bench.gauge import cpu_s
from tests.io.web.console.console_scene import ask, order, topic
from tests.support.waiting import wait_until

PAGES = (
    *("", "cluster", "topics", "topics?sort=-size&q=1", "groups", "group?group=group-0", "partitions?topic=orders"),
    *("settings?topic=orders", "messages?topic=orders", "messages?topic=topic-0"),
)
SEARCHES = ("key = order-4711", "id = 4711", "ORDER-471100", "total > 500", "status != paid and id ~ 471100")
"""Filters that match at most one order. For the last one, every record is decoded."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name, default in (("topics", 2000), ("groups", 500), ("messages", 100_000), ("seconds", 20)):
        parser.add_argument(f"--{name}", type=int, default=default)
    chosen = parser.parse_args()
    began = time.perf_counter()
    with started("dev", "--port=0", "--registry-port=0", "--console-port=0") as (dev, brokers):
        print(f"odradek dev is ready after {time.perf_counter() - began:.2f} s")
        broker = int(Path(f"/proc/{dev}/task/{dev}/children").read_text("ascii"))
        os.kill(dev, SIGSTOP)  # Its own console would add to the broker's time.
        fill(brokers, chosen)
        with started("console", "-b", brokers, "--listen=127.0.0.1:0") as (console, url):
            wait_until(lambda: ask(f"{url}/metrics").status == 200, "the first metrics")
            for page in PAGES:
                timed(console, url, page, 20)
            for text in SEARCHES:
                searched(console, url, text)
            before = {pid: cpu_s(pid) for pid in (broker, console)}
            for _ in range(chosen.seconds):
                time.sleep(1)
                ask(url, headers={"X-Refresh": "1"})
            for name, pid in (("broker", broker), ("console", console)):
                print(f"ten open pages, {name}: {(cpu_s(pid) - before[pid]) / chosen.seconds:.1%} of a core")


@contextmanager
def started(*words: str) -> Iterator[tuple[int, str]]:
    """The process id, and the first address that it prints."""
    command = [sys.executable, "-P", "-m", "odradek.io.main", *words]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process.pid, process.stdout.readline().split()[-1]
        finally:
            process.terminate()
            process.send_signal(SIGCONT)


def fill(brokers: str, chosen: argparse.Namespace) -> None:
    names = [f"topic-{number}" for number in range(chosen.topics)]
    with Client(brokers) as client:
        for at in range(0, len(names), 200):
            assert not any(create_topics(client, names[at : at + 200], configs={}).values())
        topic(client, "orders", map(order, range(chosen.messages)), 6)
        for number in range(chosen.groups):
            commit(client, f"group-{number}", {TopicPartition(names[number % len(names)], 0): 0})


def timed(pid: int, url: str, page: str, count: int) -> None:
    times, before = [], cpu_s(pid)
    for _ in range(count):
        began = time.perf_counter()
        assert ask(f"{url}/{page}").status == 200, page
        times.append(1000 * (time.perf_counter() - began))
    spent = 1000 * (cpu_s(pid) - before) / count
    print(f"/{page:<32} median {median(times):4.0f} ms, slowest {max(times):4.0f} ms, processor {spent:4.0f} ms")


def searched(pid: int, url: str, text: str) -> None:
    """Search the orders to their end, with the requests that the page's script sends."""
    began, before = time.perf_counter(), cpu_s(pid)
    link, requests = "messages?" + urlencode({"topic": "orders", "q": text}), 0
    while link:
        page = ask(f"{url}/{link}")
        requests += 1
        link = html.unescape("".join(re.findall(r'data-resume="([^"]*)', page.body.decode())))
    result = re.search(r"\d+ match\w*", page.text)[0]
    seconds = f"{time.perf_counter() - began:.1f} s, processor {cpu_s(pid) - before:.1f} s"
    print(f"{text:<20} {result} in {requests} requests, {seconds}")


if __name__ == "__main__":
    main()
