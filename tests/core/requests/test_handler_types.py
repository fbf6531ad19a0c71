"""A handler names the class of its own API's request.

mypy checks the fields that a handler reads against the class in `call: Call[...]`.  It cannot know which class will
arrive, because a table chooses the handler by the key of the API.
"""

from inspect import isfunction
from typing import TypeVar, get_args

import pytest

from odradek.core.features.installed import CLIENT_APIS, CONTROLLER_APIS
from odradek.core.requests.declaration import Lazy
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import APIS

DECLARATIONS = {
    f"{api.key.name}-{api.listeners.name}": api for api in (*CLIENT_APIS.values(), *CONTROLLER_APIS.values())
}


def requests_named_by(handler):
    """Return the classes in the annotation of a handler's call.  There are none for a handler that takes any request,
    and so can read no field of it."""
    if not isfunction(handler):
        return ()
    for_types_only = {schema.request.__name__: schema.request for schema in APIS.values()}
    annotation = handler.__annotations__["call"]
    if isinstance(annotation, str):
        annotation = eval(annotation, for_types_only | handler.__globals__)
    named = [each for argument in get_args(annotation) for each in get_args(argument) or (argument,)]
    return tuple(each for each in named if not isinstance(each, TypeVar))


def handler_of(api):
    return api.handler.load() if isinstance(api.handler, Lazy) else api.handler


@pytest.mark.parametrize("name", DECLARATIONS)
def test_a_handler_that_names_requests_names_that_of_its_api(name):
    api = DECLARATIONS[name]
    named = requests_named_by(handler_of(api))

    assert not named or APIS[api.key].request in named


@pytest.mark.parametrize(
    ("key", "keys_named"),
    [
        (ApiKey.OFFSET_COMMIT, [ApiKey.OFFSET_COMMIT]),
        (ApiKey.SHARE_FETCH, [ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE]),
    ],
)
def test_one_class_and_a_union_are_read_from_the_annotation(key, keys_named):
    assert requests_named_by(handler_of(CLIENT_APIS[key])) == tuple(APIS[each].request for each in keys_named)
