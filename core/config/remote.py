"""This module defines and validates the settings of the object store for tiered storage: its address and credentials.

Invariant: a store in a cloud has keys, or the explicit permission to use the machine's role.  No error shows a key, or
a URL that may contain one.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.core.config.setting import ConfigError, ConfigType, Setting

URL: Final = "remote.storage.url"
ENDPOINT: Final = "remote.storage.endpoint"
REGION: Final = "remote.storage.region"
CREDENTIALS: Final = "remote.storage.credentials"
KEY_ID: Final = "remote.storage.key.id"
KEY_SECRET: Final = "remote.storage.key.secret"
TIMEOUT: Final = "remote.storage.request.timeout.ms"
SESSION_TOKEN: Final = "remote.storage.session.token"
ENCRYPTION: Final = "remote.storage.encryption"
KMS_KEY_ID: Final = "remote.storage.kms.key.id"
STORAGE_CLASS: Final = "remote.storage.class"
CA_FILE: Final = "remote.storage.ca.file"
ADDRESSING_STYLE: Final = "remote.storage.addressing.style"

KEYS: Final = (KEY_ID, KEY_SECRET)

_SCHEMES: Final = {
    SESSION_TOKEN: ("s3",),
    ENCRYPTION: ("s3",),
    KMS_KEY_ID: ("s3",),
    ADDRESSING_STYLE: ("s3",),
    STORAGE_CLASS: ("s3", "gs", "az"),
    CA_FILE: ("s3", "gs", "az"),
}
"""The kinds of store on which each of these settings has an effect.  With another kind it is refused."""

DRIVER_SETTINGS: Final = (*KEYS, *_SCHEMES)
"""The settings of the object store that have no field in `BrokerConfig`: the driver reads them from `properties`."""

ENCRYPTIONS: Final = ("AES256", "aws:kms", "aws:kms:dsse")

_OFFLINE_CLASSES: Final = {"s3": ("GLACIER", "DEEP_ARCHIVE"), "gs": (), "az": ("ARCHIVE",)}
"""Storage classes whose objects cannot be read until they are restored.  Google's ARCHIVE can be read at once."""

_OURS: Final = " A setting of Odradek."

REMOTE: Final = (
    Setting(
        URL,
        ConfigType.STRING,
        None,
        "The bucket for tiered storage, the same on all nodes: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, "
        "az://CONTAINER/PREFIX or file:///DIRECTORY." + _OURS,
    ),
    Setting(
        ENDPOINT,
        ConfigType.STRING,
        None,
        "The server of the bucket, if it is not the cloud's own: https://HOST:PORT or http://HOST:PORT." + _OURS,
    ),
    Setting(
        REGION,
        ConfigType.STRING,
        "us-east-1",
        "The region of an S3 bucket. If it is not set and the credentials are 'instance', AWS_REGION counts." + _OURS,
    ),
    Setting(
        CREDENTIALS,
        ConfigType.STRING,
        "keys",
        "'keys': only the configured keys are used. 'instance': the role of the machine or the pod is used, for "
        "which the cloud's metadata service is asked." + _OURS,
        choices=("keys", "instance"),
    ),
    Setting(
        KEY_ID,
        ConfigType.PASSWORD,
        None,
        "S3: the access key id. Azure: the name of the storage account. GCS needs none." + _OURS,
        sensitive=True,
    ),
    Setting(
        KEY_SECRET,
        ConfigType.PASSWORD,
        None,
        "S3: the secret access key. Azure: the account key. GCS: the JSON key of a service account." + _OURS,
        sensitive=True,
    ),
    Setting(
        SESSION_TOKEN,
        ConfigType.PASSWORD,
        None,
        "S3: the session token that belongs to temporary keys." + _OURS,
        sensitive=True,
    ),
    Setting(
        ENCRYPTION,
        ConfigType.STRING,
        None,
        "S3: how the server encrypts new objects: AES256, aws:kms or aws:kms:dsse. Without it, the bucket's default "
        "applies." + _OURS,
    ),
    Setting(
        KMS_KEY_ID,
        ConfigType.STRING,
        None,
        "S3: the id, alias or ARN of the KMS key that encrypts new objects. It implies the encryption aws:kms." + _OURS,
    ),
    Setting(
        STORAGE_CLASS,
        ConfigType.STRING,
        None,
        "The storage class of the objects with the records of tiered topics, such as STANDARD_IA (S3), NEARLINE (GCS) "
        "or Cool (Azure). Indexes, manifests and the cluster's backup keep the bucket's default." + _OURS,
    ),
    Setting(
        CA_FILE,
        ConfigType.STRING,
        None,
        "A PEM file with certificates that are trusted for the bucket's server, besides those of the system." + _OURS,
    ),
    Setting(
        ADDRESSING_STYLE,
        ConfigType.STRING,
        None,
        "S3: 'path' sends requests to HOST/BUCKET, which is the default, and 'virtual' to BUCKET.HOST." + _OURS,
    ),
    Setting(
        TIMEOUT,
        ConfigType.INT,
        "60000",
        "A request to the bucket fails after this many milliseconds without a response, and is tried again later. "
        "Uploads get more time on a slow link." + _OURS,
        minimum=100,
    ),
    Setting(
        "remote.storage.description.interval.ms",
        ConfigType.INT,
        "60000",
        "Milliseconds between two updates of the cluster's backup in the bucket, from which a lost cluster is "
        "restored; 0 is never. The same on all brokers." + _OURS,
        minimum=0,
    ),
)


class BucketAddress(NamedTuple):
    """The parts of the URL of an object store."""

    scheme: str
    """One of s3, gs, az and file."""
    bucket: str
    """The name of the bucket, or the absolute path of a directory."""
    prefix: str
    """The prefix of all object names. It may be empty, and has no slash at either end."""


def bucket_address(url: str) -> BucketAddress:
    """The parts of a value of `remote.storage.url`.  Raises `ConfigError`."""
    scheme, _, rest = url.strip().partition("://")
    if scheme == "file" and rest.startswith("/") and rest.strip("/") and rest.isprintable():
        return BucketAddress(scheme, rest.rstrip("/"), "")
    part = r"[A-Za-z0-9_][A-Za-z0-9_.=-]{0,254}"
    if scheme not in ("s3", "gs", "az") or not re.fullmatch(f"{part}(/{part}){{0,20}}/?", rest):
        raise ConfigError(
            URL,
            f"{URL} must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY, with "
            f"letters, digits and _.=- in the names; keys belong in {KEY_ID} and {KEY_SECRET}",
        )
    bucket, _, prefix = rest.rstrip("/").partition("/")
    return BucketAddress(scheme, bucket, prefix)


def check_store(properties: Mapping[str, str]) -> None:
    """Validate the settings of the object store, if one is configured. Raises `ConfigError` for an invalid one, and if
    a cloud store has neither keys nor the explicit permission to use the machine's role: the node never searches for
    credentials."""
    if not properties.get(URL, "").strip():
        return
    scheme = bucket_address(properties[URL]).scheme
    given = {name: text.strip() for name, text in properties.items() if text.strip()}
    for name, schemes in _SCHEMES.items():
        if name in given and scheme not in schemes:
            is_encryption = name in (ENCRYPTION, KMS_KEY_ID)
            advice = "remove it, and configure encryption in the store itself" if is_encryption else "remove it"
            raise ConfigError(name, f"{name} has no effect on a bucket in {scheme}://: {advice}")
    if scheme == "file":
        return
    if ENDPOINT in given and not re.fullmatch(r"https?://[\w.:\[\]-]+(/[\w./-]*)?", given[ENDPOINT], re.ASCII):
        raise ConfigError(ENDPOINT, f"{ENDPOINT} must be https://HOST:PORT or http://HOST:PORT, without a password")
    if not re.fullmatch(r"[\w-]{1,64}", given.get(REGION, "any"), re.ASCII):
        raise ConfigError(REGION, f"{REGION} must be a name such as eu-west-1")
    _check_connection(given)
    _check_new_objects(scheme, given)
    if given.get(CREDENTIALS) == "instance":
        for name in (KEY_SECRET, SESSION_TOKEN):
            if name in given:
                raise ConfigError(CREDENTIALS, f"{CREDENTIALS}=instance uses no keys: remove it, or {name}")
        needed: tuple[str, ...] = (KEY_ID,) if scheme == "az" else ()
    else:
        needed = (KEY_SECRET,) if scheme == "gs" else KEYS
    missing = [name for name in needed if name not in given]
    if missing:
        other = f", or {CREDENTIALS}=instance for the role of the machine" if KEY_SECRET in missing else ""
        raise ConfigError(missing[0], f"a bucket in {scheme}:// needs {' and '.join(missing)}{other}")


def _check_connection(given: Mapping[str, str]) -> None:
    """Check the settings that say how the server is reached."""
    endpoint = given.get(ENDPOINT, "")
    if CA_FILE in given and endpoint.startswith("http://"):
        raise ConfigError(CA_FILE, f"{CA_FILE} has no effect without TLS: remove it, or use https:// in {ENDPOINT}")
    style = given.get(ADDRESSING_STYLE, "path")
    if style not in ("path", "virtual"):
        raise ConfigError(ADDRESSING_STYLE, f"{ADDRESSING_STYLE} must be path or virtual, not {style!r}")
    if style == "virtual" and re.match(r"https?://(\[|[0-9.]+(:|/|$))", endpoint):
        raise ConfigError(ADDRESSING_STYLE, f"{ADDRESSING_STYLE}=virtual needs a host name in {ENDPOINT}, not an IP")
    if not re.fullmatch(r"[!-~]*", given.get(SESSION_TOKEN, "")):
        raise ConfigError(SESSION_TOKEN, f"{SESSION_TOKEN} must be printable ASCII without spaces")


def _check_new_objects(scheme: str, given: Mapping[str, str]) -> None:
    """Check the settings that say how new objects are stored."""
    encryption = given.get(ENCRYPTION, "aws:kms")
    if encryption not in ENCRYPTIONS:
        raise ConfigError(ENCRYPTION, f"{ENCRYPTION} must be one of {', '.join(ENCRYPTIONS)}, not {encryption!r}")
    if KMS_KEY_ID in given and encryption == "AES256":
        raise ConfigError(KMS_KEY_ID, f"{ENCRYPTION}=AES256 uses no KMS key: remove it, or {KMS_KEY_ID}")
    if not re.fullmatch(r"[!-~]{0,2048}", given.get(KMS_KEY_ID, "")):
        raise ConfigError(KMS_KEY_ID, f"{KMS_KEY_ID} must be the id, alias or ARN of a key, without spaces")
    storage_class = given.get(STORAGE_CLASS, "STANDARD")
    if not re.fullmatch(r"[\w-]{1,64}", storage_class, re.ASCII):
        raise ConfigError(STORAGE_CLASS, f"{STORAGE_CLASS} must be a name such as STANDARD_IA, not {storage_class!r}")
    if storage_class.upper() in _OFFLINE_CLASSES[scheme]:
        why = f"objects of the class {storage_class} cannot be read until they are restored"
        raise ConfigError(STORAGE_CLASS, f"{why}: set {STORAGE_CLASS} to a class with instant access")
