"""This module decides what is a secret, and masks it in logs, reports and pages.

The settings of Kafka's clients and brokers have known names: see `is_secret_setting`. Those of other programs, such as
a connector or a tested service, do not, and their errors often quote them: see `Secrets`. There, a value is secret if
it is declared as a password, or if its name looks like that of a secret. A part of any other text is secret if it
stands where URLs and connection strings have their credentials. Hiding too much is the lesser evil.

A secret that is not among the settings, such as an old password that an earlier error still quotes, is hidden only if
it stands where credentials do. The patterns are compiled at their first use, because every command imports this module.
"""

import json
import re
import string
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from urllib.parse import quote, quote_plus, unquote

MASK = "••••••"
TEXT_MAX = 20_000
"""Longer texts are cut."""
PARTS_MAX = 5000
"""Each secret gives several search strings: its words, their escaped forms, and pieces of long ones. If there are more
than this many, every text is masked whole."""
PART_MAX = 200
"""A longer secret is looked for in parts of this length."""
DISTINCTIVE_LENGTH = 6
"""A shorter secret is hidden only where it is a whole word. Otherwise `conn***or` would reveal the secret `ect`."""

LOWER_CASE = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)
"""Unlike `str.lower`, this keeps the positions in a text."""

SECRET_SETTING = r"password|secret|jaas|\.key$|\.key\.pem$|token$|oauthbearer\.config|private|user\.info$"
SECRET_NAME = (
    r"(?i)pass(word|wd|phrase|code|\b)|pwd|secret|token|credential|jaas|private|licen[cs]e|signature|cookie|webhook"
    r"|authorization|key(file|tab|\.id|\.json|\.base64)?$|(api|access|account).?key|user.?info|connection.?string"
    r"|\b(auth|sas|pin|pw|headers?)$|\b(http|request)\b.*\bheaders?\b"
)
PROVIDER_REFERENCE = r"\$\{[\w.-]+:[\w./:-]+\}"
"""A value such as `${file:/etc/db.properties:password}` only says where a program finds the secret."""
URL_CREDENTIALS = (
    r"://[^\s/:@]{0,200}:(\S{1,500})@",  # The password of a URL.
    r"://[^\s/:@]{0,200}:([^\s/@]+)@",  # The same of any length, if it has no character that URLs escape.
    r"://([^\s/:@]+)@",  # A token in place of a user.
    r"""[?&](?:code|auth|jwt|sig|[\w-]{0,30}(?:key|token|secret|password|signature))=([^\s&;"']+)""",
    r"""://hooks?\.[^\s/]{1,200}/([^\s"']+)""",  # The path of a webhook is all that a caller needs.
    r"""://\S{1,200}?/(?:web)?hook\w{0,3}/([^\s"']+)""",
)
"""In each of these, the first group is a secret."""
CREDENTIALS = (
    *URL_CREDENTIALS,
    r"https?://\S{1,200}?/((?=[a-z_:-]{0,200}[0-9])[\w:-]{24,})",  # A part of a path that looks random.
    r"\w:(\S{1,500})@(?:tcp|unix)\(",  # The connection string of Go's driver for MySQL.
    r"oracle:\w{1,10}:[^\s/@]{1,200}/(\S{1,500})@",
    r"\b(?:Basic|Bearer) ([\w.+/=~-]{8,})",
    r"(?:pass(?:word|wd|phrase)?|pwd|secret|token|credentials?|\bsig|signature"
    r"|(?:api|access|account|private|secret|[?&])[._-]?key)"
    r"""\\?["']?\s{0,3}[=:] {0,3}("(?:\\.|[^"\\]){1,5000}"|'[^']{1,5000}'|\{[^}]{1,5000}\}|[^\s&;]+)""",
)
"""These also match the fields of many records, so they are not used on a text that is meant to show records."""
SECRETS_IN_ARGUMENT = (
    *URL_CREDENTIALS,
    r"""\bpassword=("[^"]+"|[^\s;\]]+)""",  # JAAS, and the credentials of SCRAM.
    r"PRIVATE KEY-----([^-]+)",
)
"""What is secret in any argument of Odradek's commands."""
WORD = r"""[^\s"'\\/,;=:&@{}\[\]]{4,}"""
"""A piece of a secret that is also searched for on its own, such as the password in a JAAS line."""
NO_SECRETS = r"(?i)true|false|null|none|required|username|password|org\.apache\.kafka\.[\w.]+"
"""Words of secret settings that are too common to be hidden in other texts."""
JAVA_NAME = r"(?m)^(?:\tat [\w$./<>]+\([\w$]+\.java|(?:Caused by: )?(?:[\w$]+\.)+[\w$]*(?:Exception|Error)(?=:|$))"
"""A class in a stack trace. It quotes no setting, and a mask in `org.postgresql` would reveal the password."""

Span = tuple[int, int]


def is_secret_setting(name: str) -> bool:
    """Whether a setting of Kafka's clients or brokers holds a secret."""
    return re.search(SECRET_SETTING, name) is not None


def looks_secret(name: str) -> bool:
    """Whether a setting, variable, header or option of any program may hold a secret."""
    return re.search(SECRET_NAME, re.sub("[_-]", ".", name)) is not None


def without_url_credentials(text: str) -> str:
    """The text with a mask in place of the passwords and tokens of its URLs."""
    return _masked(text, _credentials_in(text, URL_CREDENTIALS), len(text))


def secrets_in_command(words: Sequence[str]) -> Iterator[str]:
    """Yield the secrets of a command line: in `NAME=VALUE`, after an option such as `--password`, and in URLs."""
    for previous, word in zip(["", *words], words, strict=False):
        assignment = re.fullmatch(r"(?s)([\w.-]+)=(.*)", word)
        if assignment and looks_secret(assignment[1]):
            yield assignment[2]
        elif re.fullmatch(r"-[\w.-]+", previous) and looks_secret(previous) and not word.startswith("--"):
            yield word
        elif previous in ("-u", "--user") and ":" in word:  # curl takes USER:PASSWORD.
            yield word.partition(":")[2]
        yield from (word[start:end] for start, end in _credentials_in(word))


def without_secrets_of(words: Sequence[str], message: str) -> str:
    """Return the error message of one of Odradek's commands, with a mask for each secret of its command line. Unlike
    `secrets_in_command`, this leaves the value of an option such as `--password-file`, which the message must name."""
    secrets = []
    for word in words:
        secrets += [word[start:end] for start, end in _credentials_in(word, SECRETS_IN_ARGUMENT)]
        setting = re.match(r"(?s)(?:--[\w-]+=)?(\w[\w-]*\.[\w.-]+)[=: ](.+)", word)
        if setting and is_secret_setting(setting[1]) and not setting[1].endswith(".file"):
            secrets += [] if re.fullmatch(PROVIDER_REFERENCE, setting[2]) else [setting[2]]
    return Secrets({}, known=secrets).known_hidden_in(message)


class Secrets:
    """The secrets of one program.

    `is_declared(name)` is true if the program declares that setting as a password. `known` are further secrets.
    """

    def __init__(
        self,
        settings: Mapping[str, str],
        is_declared: Callable[[str], bool] = lambda name: False,
        known: Iterable[str] = (),
    ) -> None:
        self._names = {
            name
            for name, value in settings.items()
            if (is_declared(name) or looks_secret(name)) and not re.fullmatch(PROVIDER_REFERENCE, value)
        }
        secrets = [secret[:TEXT_MAX] for secret in known]
        for name, value in settings.items():
            text = value[:TEXT_MAX]
            secrets += [text] if name in self._names else [text[start:end] for start, end in _credentials_in(text)]
        parts = {part.translate(LOWER_CASE) for secret in secrets for part in _parts(secret)}
        self._parts = parts if len(parts) <= PARTS_MAX else None

    def setting(self, name: str, value: str) -> str:
        """The value of a setting as a visitor may see it."""
        if name in self._names:
            return MASK
        return value if re.fullmatch(PROVIDER_REFERENCE, value) else self.hidden_in(value)

    def hidden_in(self, text: str) -> str:
        """The text with a mask in place of each secret, and of all that looks like one. A long text is cut."""
        searched = text[: 2 * TEXT_MAX]  # A secret may begin before the cut, and end after it.
        spans = [*self._spans_in(searched), *_credentials_in(searched)]
        return _masked(text, spans, TEXT_MAX) + " …" * (len(text) > TEXT_MAX)

    def known_hidden_in(self, text: str) -> str:
        """The whole text with a mask in place of each known secret. Records that it quotes stay readable."""
        return _masked(text, self._spans_in(text), len(text))

    def _spans_in(self, text: str) -> list[Span]:
        if self._parts is None:
            return [(0, len(text))]
        folded = re.sub(JAVA_NAME, lambda name: " " * len(name[0]), text).translate(LOWER_CASE)
        return [span for part in self._parts for span in _occurrences(part, folded)]


def _masked(text: str, spans: Iterable[Span], length: int) -> str:
    """The first `length` characters of the text, with one mask for each run of overlapping spans."""
    pieces: list[str] = []
    position = 0
    for start, end in sorted(spans):
        if start >= length:
            break
        if start > position or not pieces:
            pieces += [text[position:start], MASK]
        position = max(position, end)
    return "".join(pieces) + text[position:length]


def _credentials_in(text: str, patterns: Iterable[str] = CREDENTIALS) -> list[Span]:
    return [found.span(1) for pattern in patterns for found in re.finditer(pattern, text, re.IGNORECASE)]


def _parts(secret: str) -> Iterator[str]:
    """The forms in which a text may repeat a secret: whole or one of its words, and plain or escaped."""
    secret = secret.strip()
    words = re.findall(WORD, secret.replace("\\n", " "))  # The lines of a key in JSON are words too.
    for plain in {secret, secret.strip("\"'{}"), unquote(secret), *words}:
        if not re.fullmatch(NO_SECRETS, plain):
            data = plain.encode(errors="replace")
            in_shell = plain.replace("'", "'\"'\"'")
            for spelling in {plain, in_shell, quote(data, safe=""), quote_plus(data), json.dumps(plain)[1:-1]}:
                last_start = max(0, len(spelling) - PART_MAX)
                starts = range(0, len(spelling), PART_MAX)
                yield from (spelling[min(start, last_start) :][:PART_MAX] for start in starts)


def _occurrences(part: str, text: str) -> Iterator[Span]:
    start = text.find(part)
    while start >= 0:
        end = start + len(part)
        if len(part) >= DISTINCTIVE_LENGTH or not (text[start - 1 : start].isalnum() or text[end : end + 1].isalnum()):
            yield start, end
        start = text.find(part, start + 1)
