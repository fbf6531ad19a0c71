"""Which responses a form that is sent again gets, and how many are kept."""

import pytest
from starlette.responses import Response

from odradek.io.web.console import sent_forms
from odradek.io.web.console.sent_forms import SentForms


def sender(status, body=b""):
    """Return a function that sends a form, and the list of the forms that have acted."""
    forms, acted = SentForms(), []

    def send(form, user="ann"):
        forms.once(user, "produce?topic=t", form, lambda: acted.append(form) or Response(body, status))

    return send, acted


@pytest.mark.parametrize(("status", "acts"), [(303, 1), (502, 1), (400, 2), (200, 2)])
def test_a_form_acts_again_only_if_it_has_certainly_changed_nothing(status, acts):
    send, acted = sender(status)
    send(b"a")
    send(b"a")
    assert len(acted) == acts


def test_an_edited_form_and_another_user_act_anew():
    send, acted = sender(303)
    send(b"a")
    send(b"b")
    send(b"a", "bob")
    assert acted == [b"a", b"b", b"a"]


@pytest.mark.parametrize("limit", ["FORMS_MAX", "BYTES_MAX"])
def test_the_oldest_response_is_dropped_at_a_limit(monkeypatch, limit):
    monkeypatch.setattr(sent_forms, limit, 2)
    send, acted = sender(502, b"x")
    for form in (b"a", b"b", b"c", b"b", b"a"):
        send(form)
    assert acted == [b"a", b"b", b"c", b"a"]
