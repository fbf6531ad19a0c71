"""An input can be a journey: steps that keep cookies and values, and a client that repeats an unanswered request."""

import json
import re
import tempfile
from pathlib import Path

import pytest

from odradek.io.base.masking import MASK
from odradek.sim.main import main
from odradek.sim.testing.command.journeys.http_client import FORM, Received, Session
from odradek.sim.testing.judging.model import Step
from odradek.sim.testing.reporting.redaction import with_secrets

pytestmark = pytest.mark.usefixtures("one_core")

SYSTEM = str(Path(__file__).with_name("carts") / "system.yaml")
OPTIONS = "--untraced --minutes 0 --faults kill --exactly-once --quiet-seconds 3"
COMMAND = ["service", SYSTEM, *OPTIONS.split()]
STEP = Step("POST shop:80/", "http://shop/", b"", ())


def test_a_checkout_that_honours_its_idempotency_key_passes_a_kill_at_each_step(monkeypatch, capsys):
    monkeypatch.delenv("BUG", raising=False)

    code = main(COMMAND)

    verdict = capsys.readouterr().out
    routes = re.findall(r"response \(POST shop:8080(\S+)\) +ok", verdict)
    assert (code, routes) == (0, ["/carts", "/carts/{cart}/checkout"]), verdict


def test_a_forgotten_idempotency_key_is_found_and_no_artifact_has_a_secret(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("BUG", "forgets-key")
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))

    code = main([*COMMAND, "--seed", "1000003", "--junit", str(tmp_path / "results.xml")])

    verdict = capsys.readouterr().out
    assert (code, bool(re.match(r"Data was duplicated: .* at attempt 2", verdict))) == (2, True), verdict
    texts = [file.read_text() for file in (tmp_path / "results.xml", *tmp_path.glob("odradek-timeline-*/*"))]
    assert [("made-up" in text, MASK in text) for text in texts] == [(False, True)] * 2


def test_a_refused_login_is_a_problem_of_the_set_up(monkeypatch, capsys):
    monkeypatch.setenv("SHOP_LOGIN", "wrong")

    code = main(COMMAND)

    assert (code, "POST shop:8080/login (before) got the status 401" in capsys.readouterr().out) == (3, True)


def test_a_kept_value_is_escaped_for_its_place_and_keeps_its_type():
    session = Session(set())
    keep = {"id": "items.0.id", "name": "items.0.name", "cart": r"/^Location: .*/(\d+)/"}
    body = json.dumps({"items": [{"id": 0, "name": 'a/"b"\r\n&c'}]}).encode()
    assert session.accept(STEP._replace(keep=keep), Received(201, [(b"location", b"/carts/7")], body)).is_success

    template = b'{"id": "{id}", "bare": {id}, "text": "for {name}", "other": "{other}"}'
    request = session.completed(Step(STEP.route, "http://shop/{cart}/{name}", template, ((b"X", b"{name}"),)))
    form = session.completed(STEP._replace(body=b"name={name}", headers=((b"Content-Type", FORM),)))

    assert json.loads(request.body) == {"id": 0, "bare": 0, "text": 'for a/"b"\r\n&c', "other": "{other}"}
    assert (request.url, dict(request.headers)[b"x"]) == ("http://shop/7/a%2F%22b%22%0D%0A%26c", b'a/"b" &c')
    assert form.body == b"name=a%2F%22b%22%0D%0A%26c"


@pytest.mark.parametrize(
    ("step", "status", "is_success"),
    [
        (STEP, 302, False),
        (STEP._replace(statuses=(302,)), 302, True),
        (STEP._replace(statuses=(302,)), 200, False),
        (STEP._replace(keep={"id": "."}), 200, True),
        (STEP._replace(keep={"id": "id"}), 200, False),
    ],
)
def test_a_step_needs_its_status_and_its_values(step, status, is_success):
    assert Session(set()).accept(step, Received(status, [], b"17")).is_success == is_success


def test_a_report_shows_the_kept_values_that_are_no_secrets():
    session = Session(set())
    step = STEP._replace(keep={"user": "id", "login": "accessToken"})
    session.accept(step, Received(200, [], b'{"id": "user-7", "accessToken": "abcdefghijklmnop"}'))

    assert session.for_report("{user} {login} {other}") == "user-7 {login} {other}"


def test_a_journey_gets_the_cookies_from_before_and_keeps_its_own_to_itself():
    before = Session(set())
    before.accept(STEP, Received(200, [(b"set-cookie", b"a=1; Secure"), (b"set-cookie", b"b=2")], b""))
    journey = Session(set(), before)

    journey.accept(STEP, Received(200, [(b"set-cookie", b"b=; Max-Age=0"), (b"set-cookie", b"c=3")], b""))

    assert [dict(own.completed(STEP).headers)[b"cookie"] for own in (before, journey)] == [b"a=1; b=2", b"a=1; c=3"]


@pytest.mark.parametrize(
    ("set_cookies", "expected"),
    [
        ({"shop/login": "id=1; Path=/", "catalog/tea": "id=2; Path=/"}, b"id=1"),
        ({"shop/login": "id=1; Path=/shop", "shop/tea": "id=2; Path=/catalog", "shop/": "id=3; Path=/sh"}, b"id=1"),
        ({"shop/login": "id=1", "shop/shop/login": "id=2"}, b"id=2; id=1"),
        ({"shop/login": "id=1", "catalog/login": "id=2", "catalog/logout": "id=; Max-Age=0"}, b"id=1"),
        ({"shop/login": "id=1; Domain=shop.example", "auth/refresh": "id=2; Domain=shop.example"}, b"id=2"),
        ({"auth/login": "id=1; Path=/api"}, b"id=1"),
        ({"auth/login": "id=1", "catalog/tea": "id=2; Path=/catalog"}, b"id=1"),
        ({"auth/login": "id=1", "shop/logout": "id=; Max-Age=0"}, None),
    ],
)
def test_a_request_gets_the_cookie_of_its_host_and_path_or_else_the_nearest_one(set_cookies, expected):
    session = Session(set())
    for url, content in set_cookies.items():
        session.accept(STEP._replace(url=f"http://{url}"), Received(200, [(b"set-cookie", content.encode())], b""))

    request = session.completed(STEP._replace(url="http://shop/shop/orders"))

    assert dict(request.headers).get(b"cookie") == expected


def test_secrets_are_masked_even_if_they_are_cut_and_ids_are_not():
    secrets = set()
    session = Session(secrets)
    body = b'{"orderKey": "order-1", "password": "hunter\\"2", "pin": "4711"}'
    session.completed(STEP._replace(body=body, headers=((b"Idempotency-Key", b"order-1"),)))

    response = session.accept(
        STEP, Received(200, [], b'{"accessToken": "abcdefghijklmnopqrstuvwxyz", "r": "eyJabcdef"}')
    )

    assert "abcdef" not in repr(response)
    text = 'order-1 hunter"2 4711 abcdefghijklmn abcdefg… hunters'
    assert with_secrets(str, secrets)(text).replace(MASK, "*") == "order-1 * * * *… hunters"
