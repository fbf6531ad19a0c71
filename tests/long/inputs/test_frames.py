"""Odd arrays and extreme fields in the versions of requests that `security/test_frames.py` leaves to this folder."""

import pytest

from odradek.core.wire.registry import APIS
from tests.security import test_frames as frames

OTHER_VERSIONS = pytest.mark.parametrize(
    ("key", "version"),
    [
        pytest.param(key, version, id=f"{APIS[key].name}-v{version}")
        for key in sorted(frames.CLIENT_APIS)
        for version in frames.versions_of(key)
        if (key, version) not in frames.WITH_ALL_FIELDS
    ],
)


@OTHER_VERSIONS
def test_every_array_null_empty_or_with_the_same_element_twice_is_survived(key, version):
    frames.test_every_array_null_empty_or_with_the_same_element_twice_is_survived(key, version)


@OTHER_VERSIONS
def test_every_field_at_the_ends_of_its_range_is_survived(key, version):
    frames.test_every_field_at_the_ends_of_its_range_is_survived(key, version, client_id_length=8)
