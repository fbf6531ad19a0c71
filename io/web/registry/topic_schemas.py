"""This module finds out whether a registry has a schema for the values of a topic, for `odradek cluster check`."""

from collections.abc import Iterable
from functools import cached_property
from http import HTTPStatus

from odradek.io.client.errors import ClientError
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.errors import RegistryError


class TopicSchemas:
    """This is a view of a registry for one run of the checks.  It reads the list of subjects once."""

    def __init__(self, registry: RegistryClient) -> None:
        self._registry = registry

    def has_schema(self, topic: str, schema_ids: Iterable[int]) -> bool:
        """Return whether the subject TOPIC-value exists, or one of the ids in the topic's records is registered under
        any subject.  Raises `ClientError`."""
        try:
            return self._exists(f"{topic}-value") or any(map(self._is_registered, schema_ids))
        except RegistryError as error:
            raise ClientError(f"the schema registry cannot be read: {error}") from None

    def _exists(self, subject: str) -> bool:
        if subject not in self._subjects and self._registry.hides_subjects and self._registry.hides(subject):
            raise ClientError(f"the schema registry hides the subject {subject} from this user")
        return subject in self._subjects

    @cached_property
    def _subjects(self) -> set[str]:
        return set(self._registry.subjects())

    def _is_registered(self, schema_id: int) -> bool:
        try:
            return bool(self._registry.subjects_of(schema_id))
        except RegistryError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return False
