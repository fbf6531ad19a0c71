"""A visitor can log out of the console."""

from base64 import b64encode
from functools import partial

import pytest

from odradek.io.client import Client
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.site import Site, bound
from odradek.io.web.users import read_users
from tests.io.web.console.console_scene import WAIT_S, ask
from tests.support.chromium import chromium


@pytest.fixture
def url(cli_broker, tmp_path):
    (tmp_path / "users").write_text("ann:secret\nbob:secret\n")
    site = Site(bound("127.0.0.1:0"), users=read_users(str(tmp_path / "users")))
    with console(partial(Client, cli_broker.bootstrap_servers), site, Options()) as server:
        yield server.url


def test_only_the_login_of_the_leaving_user_is_refused_and_in_its_own_realm(url):
    def log_out(user):
        login = {"Authorization": f"Basic {b64encode(f'{user}:secret'.encode()).decode()}"}
        return ask(f"{url}/log-out?user=ann", headers=login)

    assert (log_out("ann").status, log_out("bob").status) == (401, 303)
    assert log_out("ann").headers["www-authenticate"] == ask(url).headers["www-authenticate"]


def test_the_browser_forgets_the_login(url):
    with chromium(WAIT_S) as browser:
        page = browser.new_page()
        page.goto(url.replace("//", "//ann:secret@"))
        assert page.goto(f"{url}/topics").status == 200

        with page.expect_navigation():
            page.get_by_role("link", name="Log out").click()

        assert "You are logged out" in page.content()
        assert page.goto(f"{url}/topics").status == 401
