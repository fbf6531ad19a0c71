"""This module gives the rules for writing (`tools/writing`) the schemas of a registry, and those of files.

Invariant: nothing is encoded with a schema that has a rule for writing, such as encryption, because we run none.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from odradek.io.base.errors import Failed
from odradek.io.base.text import shown
from odradek.io.tools.values.encoders import SchemaEncode
from odradek.io.tools.values.model import Loss, Part, RegistryDown, Undecodable, Unencodable
from odradek.io.web.registry.decoding import Decoder
from odradek.io.web.registry.encoding import Encoder, InFile
from odradek.io.web.registry.errors import Code, RegistryError, brief
from odradek.io.web.registry.rules.names import split


class WritingSchemas:
    """The implementation of `encoding.Schemas`, where its methods are documented. `explain` converts an error of the
    registry to the one that is raised."""

    def __init__(self, decoder: Decoder, explain: Callable[[RegistryError], Exception] = lambda error: error) -> None:
        self._decoder = decoder
        self._client = decoder.client
        self._explain = explain

    def has_subject(self, subject: str) -> bool:
        try:
            self._client.version(subject)
        except RegistryError as error:
            if error.code != Code.NO_SUBJECT:
                raise self._explain(error) from None
            return False
        return True

    def encoder(self, topic: str, part: str, schema: str | int, message: str | None) -> SchemaEncode:
        encoder = Encoder(self._decoder, f"{topic}-{part}")
        with self._explained(f"the {part}"):
            schema_id = encoder.writer(schema, message).id
            assert isinstance(schema_id, int)
            rules = self._client.write_rules(schema_id, f"{topic}-{part}")

        def encode(text: bytes, losses: list[Loss]) -> bytes:
            data = encoder.encode_text(schema, text, message, losses)
            # A tombstone never gets here. `Unencodable` would let the caller try a schema without the rule.
            if rules:
                raise Failed(
                    f"the schema {schema_id} of the {part} has the rule {shown(brief(rules[0]))}, which Odradek does "
                    "not run: write with a serializer that runs it"
                )
            return data

        return encode

    def file_encoder(self, name: str) -> SchemaEncode:
        encoder, schema = Encoder(self._decoder), InFile(name)
        with self._explained(name):
            encoder.writer(schema)
        return lambda text, losses: encoder.encode_text(schema, text, None, losses)

    def id_in(self, part: Part) -> int | str | None:
        try:
            decoded = self._decoder.detect(part)
        except RegistryDown as error:
            raise self._explain(RegistryError(Code.UNAVAILABLE, str(error))) from None
        except Undecodable:
            return None
        return None if decoded is None else decoded.id

    def subjects_of(self, topic: str, part: str, schema_id: int | str) -> list[str]:
        with self._explained(f"the {part}"):
            return [split(name)[1] for name in self._client.subjects_of(schema_id, f"{topic}-{part}")]

    @contextmanager
    def _explained(self, what: str) -> Iterator[None]:
        try:
            yield
        except Unencodable as error:
            raise Failed(shown(f"{what}: {error}")) from None
        except RegistryError as error:
            raise self._explain(error) from None
