"""The route with which a visitor logs out.

A browser keeps an HTTP Basic login until a server refuses it in the realm for which it was given. So this route refuses
the login of the user who leaves. The browser forgets it, and asks for another.
"""

from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response

from odradek.io.web.guard import USERS_REALM, Gate, challenge

PATH = "log-out"
PAGE = """<!doctype html>
<html lang="en"><meta charset="utf-8"><title>Logged out · Odradek</title>
<h1>You are logged out</h1><p><a href="./">Log in</a></p></html>
"""


def log_out(gate: Gate | None, headers: dict[str, str], request: Request) -> Response:
    """Refuse the user that the query names. Any other has just logged in, and goes on to the overview."""
    user = request.user if gate is None else request.scope["visitor"].name
    if user is None or user != request.query_params.get("user", user):
        return RedirectResponse("./", 303, headers)
    return HTMLResponse(PAGE, 401, headers | {"WWW-Authenticate": challenge(gate.realm if gate else USERS_REALM)})
