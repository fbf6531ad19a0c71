"""The settings of the object store."""

import pytest

from odradek.core.config.remote import BucketAddress, bucket_address
from odradek.core.config.setting import ConfigError
from odradek.core.config.values import parse_broker

KEYS = {"remote.storage.key.id": "someone", "remote.storage.key.secret": "hush"}


@pytest.mark.parametrize(
    ("url", "parts"),
    [
        ("s3://bucket", ("s3", "bucket", "")),
        (" gs://bucket/a/b/ ", ("gs", "bucket", "a/b")),
        ("az://container/env=prod", ("az", "container", "env=prod")),
        ("file:///var/my objects/", ("file", "/var/my objects", "")),
    ],
)
def test_a_url_names_a_store_a_bucket_and_a_prefix(url, parts):
    assert bucket_address(url) == BucketAddress(*parts)


@pytest.mark.parametrize(
    ("settings", "named"),
    [
        ({"remote.storage.url": "s3://someone:hush@bucket", **KEYS}, "url"),
        ({"remote.storage.url": "s3://bucket/../hush", **KEYS}, "url"),
        ({"remote.storage.url": "file://hush"}, "url"),
        ({"remote.storage.url": "file:///"}, "url"),
        ({"remote.storage.url": "ftp://hush", **KEYS}, "url"),
        ({"remote.storage.url": "s3://bucket"}, "key.id"),
        ({"remote.storage.url": "s3://bucket", **KEYS, "remote.storage.key.secret": " "}, "key.secret"),
        ({"remote.storage.url": "gs://bucket"}, "key.secret"),
        ({"remote.storage.url": "az://bucket", "remote.storage.credentials": "instance"}, "key.id"),
        ({"remote.storage.url": "s3://bucket", **KEYS, "remote.storage.credentials": "instance"}, "credentials"),
        ({"remote.storage.url": "s3://bucket", **KEYS, "remote.storage.endpoint": "http://a:hush@b"}, "endpoint"),
        ({"remote.storage.url": "s3://bucket", **KEYS, "remote.storage.region": "a/hush"}, "region"),
    ],
)
def test_a_store_that_cannot_be_used_is_refused_without_showing_a_key(settings, named):
    with pytest.raises(ConfigError) as refused:
        parse_broker(settings)

    assert refused.value.name == f"remote.storage.{named}"
    assert "hush" not in refused.value.message


@pytest.mark.parametrize(
    ("scheme", "settings"),
    [
        ("s3", {"encryption": "yes"}),
        ("s3", {"kms.key.id": "alias/a", "encryption": "AES256"}),
        ("s3", {"kms.key.id": "two words"}),
        ("s3", {"class": "deep_archive"}),
        ("s3", {"class": "A\nB"}),
        ("s3", {"session.token": "hush hush"}),
        ("s3", {"addressing.style": "dns"}),
        ("s3", {"addressing.style": "virtual", "endpoint": "https://127.0.0.1:9000"}),
        ("s3", {"ca.file": "/ca.pem", "endpoint": "http://127.0.0.1:9000"}),
        ("az", {"class": "Archive"}),
        ("az", {"session.token": "hush"}),
        ("gs", {"kms.key.id": "key"}),
        ("file", {"class": "STANDARD"}),
    ],
)
def test_a_setting_that_is_wrong_or_would_have_no_effect_is_refused(scheme, settings):
    named = {f"remote.storage.{name}": text for name, text in settings.items()}
    url = "file:///bucket" if scheme == "file" else f"{scheme}://bucket"

    with pytest.raises(ConfigError) as refused:
        parse_broker({"remote.storage.url": url, **KEYS, **named})

    assert refused.value.name == next(iter(named))
    assert "hush" not in refused.value.message


def test_a_directory_needs_no_keys():
    assert parse_broker({"remote.storage.url": "file:///objects"}).remote_storage_url == "file:///objects"
