"""A service in a system gets the faults and the checks that it would get alone, and its mails are effects."""

import re
from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.sim.main import main
from odradek.sim.testing.command.trial.idle_services import check_each_service
from odradek.sim.testing.judging.model import Demands, Role
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.observed import Event, Observed
from odradek.sim.testing.observing.service_calls import ServiceCallTap
from odradek.sim.testing.scenarios.world import PromiseBroken

pytestmark = pytest.mark.usefixtures("one_core")

SYSTEM = str(Path(__file__).with_name("neighbours") / "system.yaml")
SMALL = ["--untraced", "--minutes", "0", "--quiet-seconds", "6"]


@pytest.mark.parametrize(
    ("bug", "seed", "report"),
    [
        ("stock", "1000114", r"the status 503 for call \(POST stock:8000/reservations\) in orders"),
        ("mail", "1000110", r"never reached mail via localhost:1025.*a refusal of mail"),
        ("replies-first", "1000001", r"a kill at reply \(POST stock:8000/reservations\) in stock"),
    ],
)
def test_a_loss_between_two_services_or_at_the_mail_server_is_found(bug, seed, report, monkeypatch, capsys):
    monkeypatch.setenv("BUG", bug)

    code = main(["service", SYSTEM, *SMALL, "--seed", seed])

    verdict = capsys.readouterr().out
    assert (code, bool(re.match(f"Data was lost: .*{report}", verdict, re.DOTALL))) == (2, True), verdict


def test_a_caller_that_repeats_its_calls_survives_lost_replies(monkeypatch, capsys):
    monkeypatch.delenv("BUG", raising=False)

    code = main(["service", SYSTEM, *SMALL, "--faults", "call-no-reply"])

    verdict = capsys.readouterr().out
    assert (code, re.findall(r"(?m)^ +(mail|call) \(.* duplicates", verdict)) == (0, ["mail", "call"]), verdict


@pytest.mark.parametrize(("condition", "result"), [("service_healthy", "reached"), ("service_started", "refused")])
def test_a_service_waits_only_for_a_dependency_that_must_be_healthy(condition, result, tmp_path, capsys):
    (tmp_path / "slow.py").write_text(
        "import socket, time\ntime.sleep(15)\nserver = socket.create_server(('', 8000))\ntime.sleep(600)"
    )
    (tmp_path / "caller.py").write_text(
        "import socket\nraise RuntimeError('refused' if socket.socket().connect_ex(('slow', 8000)) else 'reached')"
    )
    (tmp_path / "system.yaml").write_text(
        "services:\n  slow: {command: python slow.py}\n"
        f"  caller: {{command: python caller.py, depends_on: {{slow: {{condition: {condition}}}}}}}\n"
        "inputs: [{topic: orders, samples: [tea]}]\n"
    )

    main(["service", str(tmp_path / "system.yaml"), *SMALL])

    assert f"RuntimeError: {result}" in capsys.readouterr().out


def test_a_call_is_one_event_in_any_protocol():
    events = Observed(lambda: 0)
    http, binary = (ServiceCallTap(events, "orders-1#1", "stock-1#1", "stock:80") for _ in range(2))

    names = [http.from_caller(b"PUT /items/17?token=x HTTP/1.1\r\n\r\n"), http.from_caller(b"body")]
    for data in (b"HTTP/1.1 100 Continue\r\n\r\n", b"HTTP/1.1 404 Not Found\r\n\r\n", b"body"):
        http.from_callee(data)
    names += [binary.from_caller(b"PRI * HTTP/2.0\r\n"), binary.from_caller(b"\0\1")]
    binary.from_callee(b"\0")

    assert names == ["PUT stock:80/items/…", "", "stock:80", "stock:80"]
    assert [f"{event.kind} {event.tag}".strip() for event in events.events] == ["call", "reply failed", "call", "reply"]


def of_shipping(kind, text="", topic="", detail="", tag=""):
    return Event(0, "shipping-1#1", kind, text, {(topic, 0): range(1, 3)} if topic else {}, detail, tag)


def sent_to(topic):
    return of_shipping(observed.SEND)._replace(batches={(topic, 0): b""})


RECEIVED = of_shipping(observed.DELIVERY, topic="invoices")
COMMITTED = of_shipping(observed.COMMIT, topic="invoices")
ERROR = of_shipping(observed.OUTPUT, "KeyError: 'order_id'")


@pytest.mark.parametrize(
    ("events", "topics", "roles", "problem"),
    [
        ([RECEIVED, ERROR, ERROR, COMMITTED], [], {}, "logs an error for each record"),
        ([RECEIVED, of_shipping(observed.HTTP_CALL), ERROR, ERROR], [], {}, "logs an error for each record"),
        ([RECEIVED, ERROR, ERROR, sent_to("shipments")], [], {}, ""),
        ([RECEIVED, ERROR, ERROR, sent_to("logs"), sent_to("invoices.DLT")], [], {}, "logs an error"),
        ([RECEIVED, ERROR], [], {}, "stops consuming after an error"),
        ([RECEIVED, ERROR, COMMITTED], [], {}, ""),
        ([RECEIVED], ["shipments"], {}, "writes nothing, and the topic shipments stays empty"),
        ([RECEIVED], ["order-cancelled", "invoices.DLT", "late"], {"late": Role.DEAD_LETTERS}, ""),
        ([of_shipping(observed.ASSIGNED, topic="invoice")], [], {}, "gets no record and no call.*It reads invoice"),
        ([of_shipping(observed.ASSIGNED, topic="payment-failed")], [], {}, ""),
        ([], [], {"shipping": Role.IGNORED}, "gets no record"),
        ([], [], {"service shipping": Role.IGNORED}, ""),
        ([of_shipping(observed.SERVICE_REPLY, tag=observed.FAILED)], [], {}, "accepts no call"),
        ([of_shipping(observed.SERVICE_REPLY)], [], {}, ""),
    ],
)
def test_only_a_service_that_is_of_no_use_is_a_problem_of_the_set_up(events, topics, roles, problem):
    services = [SimpleNamespace(name=name) for name in ("billing", "shipping")]
    test = SimpleNamespace(
        services=services, declared_topics=topics, demands=Demands(roles), inputs=[], sees_all_calls=True
    )
    events = [*events, sent_to("invoices")._replace(who="billing-1#1")]

    if problem:
        with pytest.raises(PromiseBroken, match=f"set-up: .*the service shipping {problem}"):
            check_each_service(test, events)
    else:
        assert check_each_service(test, events) is None
