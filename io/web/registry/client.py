"""This module is a blocking client for any schema registry that has Confluent's REST API.

It covers the paths that the commands and the console need, and treats schemas as text.

Invariant: the client needs no package of an extra, and shows no password. Threads may share it.
"""

import json
import re
from collections.abc import Callable, Mapping
from copy import copy
from typing import Any, NamedTuple
from urllib.parse import quote, unquote, urlsplit

from odradek.io.base.http.commands import endpoint_of_command, security_of_command
from odradek.io.base.http.endpoint import HttpEndpoint, Policy
from odradek.io.base.http.exchange import NoResponse
from odradek.io.base.http.replies import Reply
from odradek.io.base.http.security import HttpSecurity
from odradek.io.base.http.urls import split_urls
from odradek.io.web.registry.errors import Code, RegistryError, brief
from odradek.io.web.registry.jsontext import member
from odradek.io.web.registry.source import Source, source_of

MEDIA_TYPE = "application/vnd.schemaregistry.v1+json"
PAGE = 1000
DETAILS = ("{oldSchema", "{validateFields:")
"""The prefixes of the messages that follow the reasons for an incompatibility, and are not reasons themselves."""

PAGES_MAX = 1000
CLUSTER_REALM = "odradek cluster"
HIDES_SUBJECTS = "x-odradek-hides-subjects"
"""The header with which a listing says whether the registry has subjects that its user may not read."""


def realm_of(cluster_id: str | None) -> str:
    """The realm in which a registry asks for the login to a cluster."""
    return f"{CLUSTER_REALM} {_step(cluster_id)}"


class Version(NamedTuple):
    """One version of a subject."""

    subject: str
    version: int
    id: int
    source: Source


class NoAnswer(RegistryError):
    """No response arrived from the registry."""

    def __init__(self, text: str, *, sent: bool, passing: bool) -> None:
        super().__init__(Code.UNAVAILABLE, text)
        self.sent = sent
        """True if the request may have been carried out."""
        self.passing = passing
        """True if the failure is retriable."""


class RegistryClient:
    """A client for one schema registry.

    `url` has the URLs of its instances, with commas between them. Each may have `user:password@`; the attribute `url`
    omits that part. `ca` is a file with the certificates to trust, for a caller that needs no further `security`. The
    constructor raises ValueError for a bad URL, and `Failed` for a bad file or login. The methods raise
    `RegistryError`.
    """

    def __init__(
        self, url: str, *, ca: str | None = None, timeout_s: float = 30.0, security: HttpSecurity | None = None
    ) -> None:
        headers = {"Content-Type": MEDIA_TYPE}
        policy = Policy(timeout_s, timeout_s, uses_proxy=True, follows_redirects=True, headers=headers)
        security = security or security_of_command(ca, "--registry-ca")
        self.endpoint = endpoint_of_command(split_urls(url, "a registry"), policy, security)
        self.url = self.endpoint.url
        self.why_read_only = ""
        """If this is set, each request that would change something fails with this text."""
        self.check_cluster: Callable[[str], None] | None = None
        """If this is set, it gets the id of the registry's cluster before the first request, and may raise
        `RegistryError`. It is not called for a registry that does not tell its cluster."""
        self.hides_subjects = False
        """Whether the last listing came from a registry that has subjects which this user may not read."""
        self.on_challenge: Callable[[str], Callable[[], str] | None] = lambda challenge: None
        """If the client has no login, this gets the WWW-Authenticate header of a refusal. It may return a function that
        makes the Authorization header for all further requests."""
        self._authorization: Callable[[], str] | None = None

    def with_authorization(self, authorization: str) -> RegistryClient:
        """Make a client for the same registry that sends this Authorization header."""
        client = copy(self)
        client.endpoint = self.endpoint.with_authorization(authorization)
        client._authorization = None
        return client

    def subjects(self) -> list[str]:
        return [str(name) for name in self.ask(list, "GET", "/subjects")]

    def versions(self, subject: str, *, deleted: bool = False) -> list[int]:
        return self.ask(list, "GET", f"/subjects/{_step(subject)}/versions" + "?deleted=true" * deleted)

    def hides(self, subject: str) -> bool:
        """Whether this user may not read the subject, which need not exist."""
        try:
            self.versions(subject)
        except RegistryError as error:
            if error.status not in (403, 404):
                raise
            return error.status == 403
        return False

    def version(self, subject: str, version: int | str = "latest", *, deleted: bool = False) -> Version:
        """Return one version of a subject. With `deleted`, a soft-deleted version is returned too."""
        query = "?deleted=true" * deleted
        return _version(self.ask(dict, "GET", f"/subjects/{_step(subject)}/versions/{_step(version)}{query}"))

    def latest(self) -> list[Version]:
        """The newest version of each subject, in all contexts."""
        versions: dict[str, Version] = {}
        for offset in range(0, PAGE * PAGES_MAX, PAGE):
            page = self.ask(list, "GET", f"/schemas?subjectPrefix=:*:&latestOnly=true&offset={offset}&limit={PAGE}")
            versions |= {version.subject: version for version in map(_version, page)}
            if len(versions) != offset + PAGE:
                break
        return sorted(versions.values())

    def source(self, schema_id: int | str, *, serialized: bool = False, subject: str = "") -> Source:
        """Return the schema with an id or a guid. With `serialized`, a Protobuf schema is returned as a descriptor."""
        return self.located(schema_id, serialized=serialized, subject=subject)[1]

    def located(self, schema_id: int | str, *, serialized: bool = False, subject: str = "") -> tuple[str, Source]:
        """Like `source`, but also return `subject` with the prefix of its context, if the registry tells that.

        Each context counts its ids from 1. As in Confluent's deserializers, `subject` selects the context."""
        document = self._by_id(schema_id, subject, serialized=serialized)
        return member(document, "subject", str) or "", source_of(document)

    def _by_id(self, schema_id: int | str, subject: str, *, serialized: bool = False) -> dict[str, Any]:
        parameters = ["format=serialized"] * serialized + [f"subject={_step(subject)}"] * bool(subject)
        kind = "ids" if isinstance(schema_id, int) else "guids"
        target = f"/schemas/{kind}/{_step(schema_id)}?{'&'.join(parameters)}".rstrip("?")
        try:
            document = self.ask(dict, "GET", target)
        except RegistryError as error:
            if error.status not in (403, 404) or not subject or subject.startswith(":."):
                raise
            return self._by_id(schema_id, "", serialized=serialized)  # Some registries know no other use of an id.
        return document | {"subject": member(document, "subject", str) or subject}

    def write_rules(self, schema_id: int, subject: str = "") -> list[str]:
        """Describe the enabled rules of a schema that a serializer runs when it writes, such as encryption."""
        rule_set = member(self._by_id(schema_id, subject), "ruleSet", dict) or {}
        if member(rule_set, "enableAt", str) not in (None, "ALL", "CLIENT"):
            return []
        rules = [rule for kind in ("domainRules", "encodingRules") for rule in member(rule_set, kind, list) or ()]
        return [
            f"{member(rule, 'name', str)} ({member(rule, 'type', str)})"
            for rule in rules
            if member(rule, "mode", str) != "READ" and not member(rule, "disabled", bool)
        ]

    def subjects_of(self, schema_id: int | str, subject: str = "") -> list[str]:
        """The subjects that have the schema with an id or a guid, also deleted ones. `subject` selects the context of
        an id."""
        if isinstance(schema_id, str):
            uses = self.ask(list, "GET", f"/schemas/guids/{_step(schema_id)}/ids")
            ids = [(member(use, "id", int) or 0, f":{member(use, 'context', str) or '.'}:") for use in uses]
            return [name for number, context in ids for name in self.subjects_of(number, context)]
        target = f"/schemas/ids/{schema_id}/subjects?deleted=true" + f"&subject={_step(subject)}" * bool(subject)
        return [str(name) for name in self.ask(list, "GET", target)]

    def level(self, subject: str | None) -> str:
        """The level of compatibility that holds for a subject, or for the registry."""
        config = self.ask(dict, "GET", f"{_config(subject)}?defaultToGlobal=true")
        return member(config, "compatibilityLevel", str) or "BACKWARD"

    def own_level(self, subject: str) -> str | None:
        """The level of compatibility that is set for a subject, or None if it inherits one."""
        try:
            return member(self.ask(dict, "GET", _config(subject)), "compatibilityLevel", str)
        except RegistryError as error:
            if error.code not in (Code.NO_SUBJECT, Code.NO_CONFIG):
                raise
            return None

    def set_level(self, subject: str | None, level: str) -> None:
        """Set the level of compatibility of a subject, or of the registry."""
        self.ask(dict, "PUT", _config(subject), {"compatibility": level})

    def reset_config(self, subject: str | None) -> None:
        """Remove the config of a subject, or of the registry, if it has one."""
        try:
            self.ask(dict, "DELETE", _config(subject))
        except RegistryError as error:
            if error.code not in (Code.NO_SUBJECT, Code.NO_CONFIG):
                raise

    def delete(self, subject: str, version: int | None = None, *, permanent: bool = False) -> list[int]:
        """Delete a subject or one version, and return the versions.  `permanent` needs a soft delete before it."""
        target, query = f"/subjects/{_step(subject)}", "?permanent=true" * permanent
        if version is None:
            return self.ask(list, "DELETE", target + query)
        return [self.ask(int, "DELETE", f"{target}/versions/{version}{query}")]

    def register(self, subject: str, source: Source, *, normalize: bool = False) -> int:
        """Register a schema under a subject, and return its id. The subject may have had the schema before."""
        target = f"/subjects/{_step(subject)}/versions" + "?normalize=true" * normalize
        return _version(self.ask(dict, "POST", target, source.fields())).id

    def find(self, subject: str, source: Source, *, normalize: bool = False) -> Version | None:
        """Look up the version of the subject that has this schema. Returns None if there is none."""
        target = f"/subjects/{_step(subject)}" + "?normalize=true" * normalize
        try:
            return _version(self.ask(dict, "POST", target, source.fields()))
        except RegistryError as error:
            if error.code in (Code.NO_SUBJECT, Code.NO_SCHEMA):
                return None
            raise

    def objections(self, subject: str, source: Source, version: int | str | None = None) -> list[str]:
        """Return the reasons why the schema is incompatible with `version`, or by default with the versions that the
        subject's compatibility level names. The list is empty if the schema is compatible."""
        against = "" if version is None else f"/{_step(version)}"
        target = f"/compatibility/subjects/{_step(subject)}/versions{against}?verbose=true"
        response = self.ask(dict, "POST", target, source.fields())
        reasons = [text for text in map(str, member(response, "messages", list) or ()) if not text.startswith(DETAILS)]
        return [] if member(response, "is_compatible", bool) else reasons or ["the registry gives no reason"]

    def ask[T](self, kind: type[T], method: str, target: str, document: object = None) -> T:
        """Send any request, with `document` as its JSON body. Return the JSON of the response, which must have the type
        `kind`."""
        if self.why_read_only and not _only_reads(method, target):
            raise RegistryError(Code.UNAVAILABLE, self.why_read_only)
        self.verify_cluster()
        body = b"" if document is None else json.dumps(document, ensure_ascii=False).encode(errors="backslashreplace")
        reply = self._exchange(method, target, body)
        if HIDES_SUBJECTS in reply.headers:
            self.hides_subjects = reply.headers[HIDES_SUBJECTS] == "true"
        response = reply.document()
        if reply.status == 200 and isinstance(response, kind):
            return response
        match response:
            case {"error_code": int(code), "message": str(text)}:
                raise RegistryError(code, brief(text, 20_000) + reply._replace(body=b"").remarks())
        if reply.status in (200, 404):
            text = f"{self.url} does not answer like a schema registry (HTTP {reply.status})"
        else:
            text = f"the registry at {self.url} has responded with HTTP {reply.status}"
        raise RegistryError(Code.UNAVAILABLE, text + self.endpoint.remarks(reply) * (reply.status != 200) + reply.via)

    def verify_cluster(self) -> None:
        """Call `check_cluster`, unless it has passed already."""
        if (check := self.check_cluster) is None:
            return
        reply = _exchange(self.endpoint, "GET", "/v1/metadata/id", b"")
        if realm := re.search(f'"{CLUSTER_REALM} ([^"]+)"', reply.headers.get("www-authenticate", "")):
            check(unquote(realm[1]))
        match reply.document():
            case {"scope": {"clusters": {"kafka-cluster": str(cluster_id)}}}:
                check(cluster_id)
        if reply.status < 500:  # A registry that is starting may tell it later.
            self.check_cluster = None

    def _exchange(self, method: str, target: str, body: bytes) -> Reply:
        if self._authorization is None:
            reply = _exchange(self.endpoint, method, target, body)
            if reply.status != 401 or self.endpoint.has_login:
                return reply
            if (authorization := self.on_challenge(reply.headers.get("www-authenticate", ""))) is None:
                return reply
            self._authorization = authorization
        return _exchange(self.endpoint, method, target, body, {"Authorization": self._authorization()})


class NoRegistry(RegistryClient):
    """The client of a `Decoder` that has only schema files. It finds no schema, and sends nothing."""

    def __init__(self) -> None:
        self.url = ""

    def ask[T](self, kind: type[T], method: str, target: str, document: object = None) -> T:
        raise RegistryError(Code.NO_SUBJECT, "no registry is named")


def forward(
    url: str, trust: HttpSecurity, method: str, target: str, body: bytes, headers: Mapping[str, str], timeout_s: float
) -> Reply:
    """Pass a client's request to another instance of this registry, once, and return its response as it is. Raises
    `NoAnswer`."""
    policy = Policy(timeout_s, headers={"Content-Type": MEDIA_TYPE})
    return _exchange(HttpEndpoint([urlsplit(url)], policy, trust), method, target, body, headers)


def _exchange(
    endpoint: HttpEndpoint, method: str, target: str, body: bytes, headers: Mapping[str, str] | None = None
) -> Reply:
    """Send a request to a registry, and return the response. Raises `NoAnswer`."""
    try:
        # A second registration finds the first. A second DELETE would fail, or delete another `latest` version.
        return endpoint.request(method, target, body, headers, is_repeatable=method != "DELETE")
    except NoResponse as error:
        text = f"no answer from the registry at {endpoint.url}: {error}"
        raise NoAnswer(text, sent=error.sent, passing=error.retriable) from None


def _only_reads(method: str, target: str) -> bool:
    """Whether a request changes nothing. Two kinds of POST only look a schema up, or test its compatibility."""
    path = target.partition("?")[0]
    return method == "GET" or (method == "POST" and bool(re.fullmatch("/subjects/[^/]*|/compatibility/.*", path)))


def _step(value: object) -> str:
    return quote(str(value), safe="", errors="surrogateescape")


def _config(subject: str | None) -> str:
    return "/config" if subject is None else f"/config/{_step(subject)}"


def _version(response: Any) -> Version:
    subject, version = member(response, "subject", str) or "", member(response, "version", int) or 0
    if (schema_id := member(response, "id", int)) is None:
        raise RegistryError(Code.UNAVAILABLE, "the registry's answer has no id")
    return Version(subject, version, schema_id, source_of(response))
