"""The topic settings for schema validation."""

import pytest

from odradek.core.errors import ErrorCode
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
        (WITH_REGISTRY, "dlq.t", {"errors_deadletterqueue_group_enable": "true"}, "never be written"),
        (WITH_REGISTRY, "t", {"confluent_value_subject_name_strategy": "my.Strategy"}, "RecordNameStrategy"),
        (WITH_REGISTRY, "t", {"confluent_schema_validation_context_name": "a&deleted=true"}, "a context has"),
    ],
)
def test_a_validation_that_cannot_work_is_refused_with_the_reason(config, topic, settings, words):
    _, client = booted(config=config)

    (result,) = client.request(creation(topic, **VALUES, **settings)).topics

    assert result.error_code == ErrorCode.INVALID_CONFIG
    assert words in result.error_message


def test_the_value_false_needs_no_registry():
    _, client = booted()

    assert client.request(creation("t", confluent_key_schema_validation="false")).topics[0].error_code == 0
