"""The scenario of the repository's README."""

import re

from tests.docs.scenarios.records import values


def readme(page):
    page.replace("python3 -m venv .venv && . .venv/bin/activate && pip install '.[console]' && ", "")
    assert "ready on" in page.step()
    assert re.search(r"\b0 unaccounted for", page.run("A seed accounts for every record"))
    page.varying = [r"(?<=query took )[\d,]+"]  # The work depends on the build of z3.
    assert "proved for sets of any size" in page.run("Replication has a proof")

    # The tests move the ports of real servers, but the simulated cluster has the default port.
    page.replace('"localhost:9092"', '"localhost"')
    page.varying = [r"\d+"]  # The record that is lost depends on the release of the client.
    report = page.run("Find a bug in the simulator")
    assert re.search(r"(?s)Data was lost: .* never reached invoices.*committed past it.*Flush the producer", report)
    page.shell("sed -i 's/consumer.commit/producer.flush(); consumer.commit/' invoicing.py")
    options = "--topic orders --records orders.jsonl --count 30 --nodes 1 --untraced --seed 1000000"
    assert "1 seeds passed" in page.shell(f"sim service invoicing.py {options}")

    page.shell(r"printf 'hello\nhi\n' | odradek produce events")
    page.shell('kill -9 "${servers[0]}"; wait "${servers[0]}" || servers=(); odradek serve')
    assert values(page.session.broker, "events") == [b"hello", b"hi"]
    page.stop_servers()

    page.shell("odradek dev")  # The README's first command installs the console too.
    assert "Overview" in page.shell("curl -fsS http://127.0.0.1:8080")
