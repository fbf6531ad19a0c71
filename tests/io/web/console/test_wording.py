"""How the console sets a sentence that has names and commands in it."""

import pytest

from odradek.io.web.console.wording import sentence, with_commands


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("settings: denied", "Settings: denied."),
        ("orders-0 has stayed at offset 7", "orders-0 has stayed at offset 7."),
        ("retention.bytes still applies", "retention.bytes still applies."),
        ("done. Nothing else", "Done. Nothing else."),
    ],
)
def test_a_sentence_begins_with_a_capital_unless_it_begins_with_a_name(text, shown):
    assert sentence(text) == shown


def test_only_a_command_becomes_markup():
    assert with_commands("<b> `abort '<i>'` `") == "&lt;b&gt; <code>abort &#39;&lt;i&gt;&#39;</code> `"
