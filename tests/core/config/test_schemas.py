"""The topic settings for schema validation."""

import attrs
import pytest

from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from tests.support.exchanges import (
    booted,
    creation,
)
from tests.support.validating import VALUES, WITH_REGISTRY


@pytest.mark.parametrize(
    ("config", "topic", "settings", "words"),
    [
        ({}, "t", {}, "confluent.schema.registry.url"),
        (WITH_REGISTRY, "_schemas", {}, "no schema ids"),
        (WITH_REGISTRY, "dlq.t", {"errors_deadletterqueue_group_enable": "true"}, "would be lost"),
        (WITH_REGISTRY, "t", {"confluent_value_subject_name_strategy": "my.Strategy"}, "RecordNameStrategy"),
        (WITH_REGISTRY, "t", {"confluent_schema_validation_context_name": "a&deleted=true"}, "a context has"),
    ],
)
def test_a_validation_that_cannot_work_is_refused_with_the_reason(config, topic, settings, words):
    _, client = booted(config=config)

    (result,) = client.request(creation(topic, **VALUES, **settings)).topics

    assert result.error_code == ErrorCode.INVALID_CONFIG
    assert words in result.error_message


@pytest.mark.parametrize(("level", "code"), [(3, ErrorCode.UNSUPPORTED_VERSION), (4, 0)])
def test_the_value_false_needs_level_4_but_no_registry(level, code):
    _, client = booted(limits=attrs.evolve(Limits(), level_max=level))

    assert client.request(creation("t", confluent_key_schema_validation="false")).topics[0].error_code == code
