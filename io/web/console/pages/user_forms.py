"""The forms that create and delete a SCRAM user.

Invariant: no page or log line shows a password, and no form replaces the password of an existing user.
"""

from contextlib import suppress

from starlette.responses import Response

from odradek.io.client import Client
from odradek.io.client.admin.users import delete_user, set_password, users
from odradek.io.client.errors import ClientError
from odradek.io.client.tasks import sleep
from odradek.io.tools.destructive import steps
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.pages.topic_forms import SPREAD_PAUSES_S
from odradek.io.web.console.rendering import url
from odradek.io.web.console.visit import Visit


def create(visit: Visit) -> Response:
    # After a failure, the form is shown again with all that is left in `given`.
    password = visit.given.pop("password", "")
    repeated = visit.given.pop("repeated", "")

    def act() -> Response:
        visit.given["name"] = visit.text("name").strip()
        name = visit.required("name")
        if not password or password != repeated:
            raise Rejected("Nothing was changed: type the same password twice.")
        with visit.client() as client:
            if name in users(client):
                raise Rejected(f"User {name} exists already.", 409)
            set_password(client, name, password)
            _wait_until_listed(client, name, expected=True)
        return visit.done(f"Created user {name}.", url("users"))

    return visit.form("create_user", act)


def delete(visit: Visit) -> Response:
    name = visit.required("name")

    def act() -> Response:
        visit.confirm(name)
        with visit.client() as client:
            delete_user(client, name)
            _wait_until_listed(client, name, expected=False)
        return visit.done(f"Deleted user {name}.", url("users"))

    return visit.form("delete_user", act, step=steps.deleting_credentials(name), name=name)


def _wait_until_listed(client: Client, name: str, expected: bool) -> None:
    """Wait briefly until a broker shows the change.  Errors are ignored, because the change is made."""
    with suppress(ClientError):
        for pause in SPREAD_PAUSES_S:
            if (name in users(client)) == expected:
                return
            sleep(pause)
