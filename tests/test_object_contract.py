"""The contract of the effects on objects (`core/effects.py`), for the simulated store, a directory and an S3 server."""

import json
import os
import shutil
import socket
import ssl
import weakref
from base64 import b64encode
from datetime import timedelta
from itertools import count
from random import Random
from threading import Event, Semaphore
from unittest.mock import Mock

import obstore
import pytest
from cryptography.hazmat.primitives import serialization as forms
from cryptography.hazmat.primitives.asymmetric import rsa

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.config.setting import ConfigError
from odradek.io.broker.objects import cloud, directory, opening, transfers
from odradek.io.broker.objects.opening import open_store
from odradek.io.broker.objects.put_timeouts import PutTimeouts
from odradek.io.broker.objects.transfers import Transfers
from odradek.sim.world import World, bucket
from odradek.sim.world.disk import Disk
from odradek.sim.world.disk_timing import TimedDisk
from tests.support import seaweed
from tests.support.mock_bucket import MockBucket
from tests.support.pki import Authority

PATIENT_MS = 60_000
PREFIXES = count()


class Simulated:
    def __init__(self, seed="contract"):
        self.world, self.events = World(seed), []
        self.disk = TimedDisk(
            self.world, "n1", Disk(Random(0)), {"append_us_max": 9, "sync_us_max": 9}, self.events.append
        )
        self.bucket = bucket.SimulatedBucket(self.world)

    def write(self, file, data):
        self.disk.disk.append(file, data)

    def begin(self, effect):
        if isinstance(effect, ef.Truncate):
            self.disk.disk.truncate(effect.file, effect.size)
        else:
            self.bucket.submit(effect, self.disk, 1000)

    def next(self):
        while not self.events:
            self.world.pop()
        return self.events.pop(0)


class Real:
    def __init__(self, root, store, timeout_ms=PATIENT_MS):
        self.root, self.rung = root, Semaphore(0)
        self.transfers = Transfers(store, str(root), timeout_ms, self.rung.release)
        self.acts = dict.fromkeys((ef.Remove, ef.Replace)) | {
            ef.Truncate: lambda cut: os.truncate(root / cut.file, cut.size)
        }
        self.transfers.join(self.acts)

    def write(self, file, data):
        with open(self.root / file, "ab") as opened:
            opened.write(data)

    def begin(self, effect):
        self.acts[type(effect)](effect)

    def next(self):
        assert self.rung.acquire(timeout=100)
        return next(self.transfers.collect())


def ask(driver, kind, *fields):
    driver.begin(kind(*fields, "token"))
    event = driver.next()
    assert event.then == "token"
    return event


def done(driver, kind, *fields):
    event = ask(driver, kind, *fields)
    assert isinstance(event, ev.ObjectDone), event
    return event.value


@pytest.fixture(scope="module")
def server():
    with seaweed.seaweed() as port:
        yield port


def s3(root, port, timeout_ms=PATIENT_MS, **more):
    settings = seaweed.settings(port, f"case{next(PREFIXES)}")
    settings |= {f"remote.storage.{name.replace('_', '.')}": value for name, value in more.items()}
    return Real(root, open_store(settings, timeout_ms), timeout_ms)


def in_directory(home, timeout_ms=PATIENT_MS):
    (home / "data").mkdir()
    store = open_store({"remote.storage.url": f"file://{home}/far/objects"}, timeout_ms, str(home / "data"))
    return Real(home / "data", store, timeout_ms)


@pytest.fixture(params=["simulated", "directory", "s3"])
def driver(request, tmp_path):
    if request.param == "s3":
        return s3(tmp_path, request.getfixturevalue("server"))
    return Simulated() if request.param == "simulated" else in_directory(tmp_path)


def test_an_object_is_its_chunks_and_a_range_ends_with_it(driver):
    driver.write("file", b"0123456789")
    done(driver, ef.PutObject, "a/b/c.x", (b"<", ef.FileSlice("file", 2, 5), memoryview(b">")))

    assert done(driver, ef.GetObject, "a/b/c.x", 0, 1 << 20) == b"<23456>"
    assert done(driver, ef.GetObject, "a/b/c.x", 2, 3) == b"345"
    assert done(driver, ef.GetObject, "a/b/c.x", 6, 3) == b">"


def test_a_large_object_arrives_whole(driver):
    data = Random(1).randbytes(cloud.PART_BYTES + 70_001)
    driver.write("file", data)
    done(driver, ef.PutObject, "a/large", (ef.FileSlice("file", 1, len(data) - 1), b"end"))

    assert done(driver, ef.GetObject, "a/large", 0, 1 << 30) == data[1:] + b"end"


def test_puts_and_deletes_may_be_repeated(driver):
    for _ in range(2):
        done(driver, ef.PutObject, "a/b", (b"same",))
    for _ in range(2):
        done(driver, ef.DeleteObject, "a/b")

    assert ask(driver, ef.GetObject, "a/b", 0, 1).why == ev.MISSING
    assert done(driver, ef.ListObjects, "a", "", 10) == ()


def test_a_listing_has_pages_and_only_its_folder(driver):
    for name in ("a/3", "a/1/y", "a/1/x", "a/2", "ab/1", "b/1"):
        done(driver, ef.PutObject, name, (name.encode(),))

    assert done(driver, ef.ListObjects, "a", "", 3) == (("a/1/x", 5), ("a/1/y", 5), ("a/2", 3))
    assert done(driver, ef.ListObjects, "a", "a/1/x", 2) == (("a/1/y", 5), ("a/2", 3))
    assert done(driver, ef.ListObjects, "a", "a/3", 3) == done(driver, ef.ListObjects, "c", "", 3) == ()


def test_each_of_many_effects_completes_once(driver):
    for number in range(40):
        driver.begin(ef.PutObject(f"many/{number % 3}/{number}", (b"x",), number))

    assert sorted(driver.next() for _ in range(40)) == [ev.ObjectDone(number) for number in range(40)]


@pytest.mark.parametrize("size", [10, cloud.PART_BYTES + 1])
def test_a_slice_that_cannot_be_read_stores_nothing(driver, size):
    driver.write("file", bytes(size - 1))

    assert ask(driver, ef.PutObject, "a/short", (ef.FileSlice("file", 0, size),)).why == ev.LOCAL
    assert ask(driver, ef.PutObject, "a/gone", (ef.FileSlice("other", 0, size),)).why == ev.LOCAL
    assert done(driver, ef.ListObjects, "a", "", 10) == ()


def test_a_put_fails_if_its_slice_is_cut_but_not_if_later_bytes_are(driver):
    driver.write("file", b"0123456789")
    driver.begin(ef.PutObject("a/kept", (ef.FileSlice("file", 0, 5),), "kept"))
    driver.begin(ef.PutObject("a/cut", (ef.FileSlice("file", 0, 6),), "cut"))
    driver.begin(ef.Truncate("file", 5, None))

    assert {event.then: event[1] for event in (driver.next(), driver.next())} == {"kept": None, "cut": ev.LOCAL}


# Failures of each store ----------------------------------------------------------------------------------------------


def test_a_simulated_put_that_timed_out_arrives_after_its_delete():
    driver = Simulated()
    driver.bucket.begin_fault(bucket.LATE, 1)
    driver.begin(ef.PutObject("a/b", (b"late",), "put"))
    assert driver.next() == ev.ObjectFailed("put", ev.TIMED_OUT)
    done(driver, ef.DeleteObject, "a/b")
    while driver.world.next is not None:
        driver.world.pop()

    assert (driver.bucket.objects, driver.events) == ({"a/b": b"late"}, [])


def test_a_directory_syncs_the_file_before_it_has_its_name_and_then_every_folder(tmp_path, monkeypatch):
    driver, root, synced = in_directory(tmp_path), tmp_path / "far/objects", []
    for call in ("sync_file", "sync_directory"):
        monkeypatch.setattr(
            directory.system, call, lambda fd: synced.append((os.fstat(fd).st_ino, (root / "a/b/c").exists()))
        )
    done(driver, ef.PutObject, "a/b/c", (b"x",))

    assert synced == [((root / name).stat().st_ino, name != "a/b/c") for name in ("a/b/c", "a/b", "a", "")]


def test_a_directory_that_is_gone_is_unavailable_and_not_made_again(tmp_path):
    driver = in_directory(tmp_path)
    shutil.rmtree(tmp_path / "far/objects")

    assert {event.why for event in all_kinds(driver)} == {ev.UNAVAILABLE}
    assert list((tmp_path / "far").iterdir()) == []


def test_a_store_that_hangs_times_out_and_delays_no_read(tmp_path):
    release = Event()

    class Hanging:
        has_timeouts = False

        def put(self, name, pieces, size):
            release.wait(100)

        def get(self, name, at, size):
            return b"read"

    patient, hasty = Real(tmp_path, Hanging()), Real(tmp_path, Hanging(), timeout_ms=20)
    for driver in (patient, hasty):
        for number in range(transfers.PUTTERS + 1):
            driver.begin(ef.PutObject("a/b", (b"x",), number))
    try:
        assert done(patient, ef.GetObject, "a/b", 0, 4) == b"read"
        assert {hasty.next().why for _ in range(transfers.PUTTERS + 1)} == {ev.TIMED_OUT}
    finally:
        release.set()
    assert list(hasty.transfers.collect()) == []


def test_what_timed_out_in_the_queue_of_a_hanging_store_is_not_kept(tmp_path):
    release = Event()
    driver = Real(tmp_path, Mock(has_timeouts=False, put=lambda *put: release.wait(100)), timeout_ms=20)
    parts = [memoryview(b"x") for _ in range(3 * transfers.PUTTERS)]
    kept = list(map(weakref.ref, parts))
    while parts:
        driver.begin(ef.PutObject("a/b", (parts.pop(),), None))
    try:
        assert {driver.next().why for _ in kept} == {ev.TIMED_OUT}
        assert sum(part() is not None for part in kept) <= transfers.PUTTERS + 1
    finally:
        release.set()


def test_only_a_put_that_may_wait_is_delayed(tmp_path, monkeypatch):
    monkeypatch.setattr(transfers.Pacing, "delay_s", lambda self, size: 10.0 * size)
    monkeypatch.setattr(transfers, "time", Mock(monotonic=lambda: 0.0))
    driver = in_directory(tmp_path)
    for name, behind in (("a/b", False), ("a/c", True)):
        driver.begin(ef.PutObject(name, (b"xy",), name, behind))
        assert driver.next() == ev.ObjectDone(name)

    transfers.time.sleep.assert_called_once_with(20.0)


def test_an_object_that_was_cut_is_no_outage(tmp_path, server):
    for driver in (in_directory(tmp_path), s3(tmp_path, server)):
        done(driver, ef.PutObject, "a/b", (b"cut",))

        assert done(driver, ef.GetObject, "a/b", 10, 5) == b""


def all_kinds(driver):
    effects = (ef.PutObject, "a/b", (b"x",)), (ef.GetObject, "a/b", 0, 1), (ef.DeleteObject, "a/b")
    return [ask(driver, *effect) for effect in (*effects, (ef.ListObjects, "a", "", 1))]


@pytest.mark.parametrize("wrong", ["key_id", "key_secret"])
def test_wrong_keys_are_denied_and_not_shown(tmp_path, server, wrong):
    failures = all_kinds(s3(tmp_path, server, **{wrong: "hush"}))

    assert {event.why for event in failures} == {ev.DENIED}
    assert {event.detail for event in failures} <= {"HTTP 403 InvalidAccessKeyId", "HTTP 403 SignatureDoesNotMatch"}


def test_a_bucket_that_does_not_exist_is_not_a_missing_object(tmp_path, server):
    event = ask(s3(tmp_path, server, url="s3://other"), ef.GetObject, "a/b", 0, 1)

    assert event[1:] == (ev.UNAVAILABLE, "the bucket does not exist")


@pytest.mark.parametrize(("fate", "detail"), [("busy", "HTTP 503 SlowDown"), ("drop", "the connection broke")])
def test_a_failed_request_is_not_repeated(tmp_path, server, fate, detail):
    with seaweed.Proxy(server) as proxy:
        proxy.shares = {fate: 1}

        assert {event[1:] for event in all_kinds(s3(tmp_path, proxy.port))} == {(ev.UNAVAILABLE, detail)}
        assert proxy.counts == {fate: 4}


def test_a_server_that_does_not_answer_times_out(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert ask(s3(tmp_path, silent.getsockname()[1], 100), ef.GetObject, "a/b", 0, 1).why == ev.TIMED_OUT


def test_variables_of_the_environment_are_not_used(tmp_path, server, monkeypatch):
    with seaweed.Proxy(server) as other:
        monkeypatch.setenv("AWS_ENDPOINT_URL_S3", f"http://127.0.0.1:{other.port}")
        monkeypatch.setenv("AWS_SESSION_TOKEN", "of another user")
        done(s3(tmp_path, server), ef.PutObject, "a/b", (b"x",))

    assert not other.counts
    assert os.environ["AWS_SESSION_TOKEN"] == "of another user"


def service_account():
    key = rsa.generate_private_key(65537, 2048)
    text = key.private_bytes(forms.Encoding.PEM, forms.PrivateFormat.PKCS8, forms.NoEncryption()).decode()
    return json.dumps({"private_key": text, "private_key_id": "1", "client_email": "tests@example.invalid"})


@pytest.mark.parametrize(("scheme", "secret"), [("gs", service_account), ("az", lambda: b64encode(b"hush").decode())])
def test_the_other_clouds_ask_the_configured_endpoint(tmp_path, server, scheme, secret):
    with seaweed.Proxy(server) as proxy:
        proxy.shares = {"busy": 1}
        driver = s3(tmp_path, proxy.port, url=f"{scheme}://bucket/prefix", key_secret=secret())

        assert {event[1:] for event in all_kinds(driver)} == {(ev.UNAVAILABLE, "HTTP 503 SlowDown")}


@pytest.mark.parametrize(
    ("url", "secret"), [("gs://b", "{hush"), ("az://b", "hush!"), ("s3://b", "hush\nhush"), ("s3://b", "")]
)
def test_no_store_is_made_without_usable_keys(tmp_path, server, url, secret):
    with pytest.raises(ConfigError) as refused:
        s3(tmp_path, server, url=url, key_secret=secret)

    assert refused.value.name == "remote.storage.key.secret"
    assert "hush" not in refused.value.message


def test_a_missing_extra_is_named(tmp_path, server, monkeypatch):
    monkeypatch.setattr(opening, "find_spec", lambda name: None)

    with pytest.raises(ConfigError, match=r"pip install 'obstore"):
        s3(tmp_path, server)


# Uploads that arrive damaged, and the settings of real buckets -------------------------------------------------------


@pytest.fixture
def mock():
    with MockBucket() as server:
        yield server


def mocked(root, mock, scheme="s3", **more):
    secret = service_account() if scheme == "gs" else b64encode(b"hush").decode()
    return s3(root, 0, endpoint=mock.url, url=f"{scheme}://bucket", **{"key_secret": secret} | more)


@pytest.mark.parametrize("scheme", ["s3", "gs", "az"])
def test_a_put_that_arrives_damaged_fails_although_the_server_accepts_it(tmp_path, mock, scheme):
    driver = mocked(tmp_path, mock, scheme)
    for damage in (bytes.upper, lambda data: data[:-1], lambda data: data + b"!", lambda data: None):
        mock.transform_put = damage
        assert ask(driver, ef.PutObject, "a/b", (b"one", b"two")).why == ev.DAMAGED

    mock.transform_put = bytes
    done(driver, ef.PutObject, "a/b", (b"one", b"two"))
    assert list(mock.objects.values()) == [b"onetwo"]


@pytest.mark.parametrize("scheme", ["gs", "az"])
def test_the_other_clouds_delete_and_list(tmp_path, mock, scheme):
    driver = mocked(tmp_path, mock, scheme)

    test_puts_and_deletes_may_be_repeated(driver)
    test_a_listing_has_pages_and_only_its_folder(driver)


@pytest.mark.parametrize(("has_object_lock", "puts"), [(True, 4), (False, 3)])
def test_puts_have_checksums_only_where_the_server_demands_them(tmp_path, mock, has_object_lock, puts):
    mock.checksums = has_object_lock
    driver = mocked(tmp_path, mock)
    for name in ("a/1", "a/2", "a/3"):
        done(driver, ef.PutObject, name, (b"x",))

    assert [method for method, _, _ in mock.requests].count("PUT") == puts


WHOLE = b"x"
IN_PARTS = bytes(150)
REQUEST_TIMEOUT = (400, "RequestTimeout")
NOT_IMPLEMENTED = (501, "NotImplemented")
of_both_sizes = pytest.mark.parametrize("content", [WHOLE, IN_PARTS], ids=["whole", "in parts"])


@pytest.fixture
def put_errors(tmp_path, mock, monkeypatch):
    """A function that puts some contents into the mock in turn, and returns the error of each put, or None."""
    monkeypatch.setattr(cloud, "PART_BYTES", 100)
    driver = mocked(tmp_path, mock)
    return lambda *contents: [getattr(ask(driver, ef.PutObject, "a/b", (data,)), "detail", None) for data in contents]


@of_both_sizes
@pytest.mark.parametrize(
    ("has_object_lock", "refusal"),
    [(False, NOT_IMPLEMENTED), (False, (403, "SignatureDoesNotMatch")), (True, (400, "InvalidRequest"))],
)
def test_a_wrong_guess_about_checksums_is_forgotten(mock, put_errors, content, has_object_lock, refusal):
    mock.checksums = has_object_lock
    mock.checksum_refusal = refusal
    assert put_errors(WHOLE, content) == [None, None]
    mock.put_errors.append(REQUEST_TIMEOUT)

    errors = put_errors(*[content] * 4)

    assert errors[0] is not None
    assert errors[2:] == [None, None]


def test_a_right_guess_about_checksums_is_kept_after_a_put_in_parts(mock, put_errors):
    mock.checksums = True

    assert put_errors(*[IN_PARTS] * 3) == ["HTTP 400 InvalidRequest", None, None]


def test_a_wrong_guess_about_checksums_does_not_hide_the_first_error(mock, put_errors):
    mock.checksums = False
    mock.checksum_refusal = NOT_IMPLEMENTED
    mock.put_errors.append(REQUEST_TIMEOUT)

    assert put_errors(WHOLE, WHOLE) == ["HTTP 400 RequestTimeout", None]


@pytest.mark.parametrize(("status", "code"), [NOT_IMPLEMENTED, (500, "InternalError")])
def test_checksums_end_if_the_server_takes_them_only_for_whole_objects(mock, put_errors, status, code):
    mock.put_errors.append(REQUEST_TIMEOUT)
    assert put_errors(WHOLE) == [None]
    mock.checksums = False
    mock.checksum_refusal = (status, code)

    assert put_errors(*[IN_PARTS] * 3) == [f"HTTP {status} {code}", None, None]


@of_both_sizes
@pytest.mark.parametrize(("status", "code"), [(400, "ExpiredToken"), (503, "SlowDown")])
def test_an_error_with_another_cause_brings_no_checksums(mock, put_errors, content, status, code):
    mock.put_errors.append((status, code))

    assert put_errors(content, content) == [f"HTTP {status} {code}", None]
    assert not any("x-amz-checksum-sha256" in headers for _, _, headers in mock.requests)


def test_a_real_server_accepts_the_checksums(tmp_path, server):
    driver = s3(tmp_path, server)
    driver.transfers._store._sends_checksums = True

    test_an_object_is_its_chunks_and_a_range_ends_with_it(driver)
    assert driver.transfers._store._sends_checksums


def test_an_object_that_takes_longer_than_the_timeout_is_stored_and_read_back(tmp_path, mock):
    mock.pause_s = 0.2  # The object takes 6 s in each direction.
    driver = mocked(tmp_path, mock, timeout_ms=3000)
    put = (ef.PutObject, "a/b", (bytes(500_000),))

    assert ask(driver, *put).why == ev.TIMED_OUT
    done(driver, *put)


def test_a_silent_server_is_not_taken_for_a_slow_line(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        driver = s3(tmp_path, silent.getsockname()[1], 100)

        assert {ask(driver, ef.PutObject, "a/b", (bytes(500_000),)).why for _ in range(4)} == {ev.TIMED_OUT}
        assert driver.transfers._store._timeouts.factor_for(500_000) == 1


def test_the_timeout_of_puts_shrinks_only_when_the_line_is_fast_again():
    timeouts = PutTimeouts(60)
    for _ in range(8):
        timeouts.timed_out(1)
    timeouts.succeeded(300, 0.01)
    timeouts.succeeded(cloud.PART_BYTES, 20)
    assert (timeouts.factor_for(300), timeouts.factor_for(cloud.PART_BYTES)) == (1, 4)

    timeouts.succeeded(cloud.PART_BYTES, 1)
    assert timeouts.factor_for(cloud.PART_BYTES) == 1


def test_a_directory_that_damages_the_last_range_of_an_object_fails_the_put(tmp_path, monkeypatch):
    driver = in_directory(tmp_path)
    monkeypatch.setattr(transfers, "READ_BACK_BYTES", 4)
    done(driver, ef.PutObject, "a/b", (b"12345678",))
    monkeypatch.setattr(directory.system, "sync_file", lambda fd: os.pwrite(fd, b"?", 7))

    assert ask(driver, ef.PutObject, "a/c", (b"12345678",)).why == ev.DAMAGED


def test_a_put_with_keys_that_may_not_get_fails(tmp_path, mock):
    mock.refusal = (403, "AccessDenied")

    event = ask(mocked(tmp_path, mock), ef.PutObject, "a/b", (b"x",))

    assert event[1:] == (ev.DENIED, "reading it back: HTTP 403 AccessDenied")


@pytest.mark.parametrize(("scheme", "refusal"), [("s3", (403, "InvalidObjectState")), ("az", (409, "BlobArchived"))])
def test_an_archived_object_is_not_blamed_on_the_keys(tmp_path, mock, scheme, refusal):
    mock.refusal = refusal

    assert ask(mocked(tmp_path, mock, scheme), ef.GetObject, "a/b", 0, 1).why == ev.ARCHIVED


def test_the_kms_key_and_the_session_token_reach_the_server(tmp_path, mock):
    done(mocked(tmp_path, mock, kms_key_id="alias/streams", session_token="token"), ef.PutObject, "a/b", (b"x",))

    put, get = (headers for _, _, headers in mock.requests)
    assert put["x-amz-server-side-encryption"] == "aws:kms"
    assert put["x-amz-server-side-encryption-aws-kms-key-id"] == "alias/streams"
    assert put["x-amz-security-token"] == get["x-amz-security-token"] == "token"


@pytest.mark.parametrize(("settings", "sent"), [({}, "AES256"), ({"encryption": "aws:kms:dsse"}, "aws:kms:dsse")])
def test_the_variable_for_encryption_counts_unless_there_is_a_setting(tmp_path, mock, monkeypatch, settings, sent):
    monkeypatch.setenv("AWS_SERVER_SIDE_ENCRYPTION", "AES256")
    done(mocked(tmp_path, mock, **settings), ef.PutObject, "a/b", (b"x",))

    assert mock.requests[0][2]["x-amz-server-side-encryption"] == sent


@pytest.mark.parametrize(
    ("scheme", "header"), [("s3", "x-amz-storage-class"), ("gs", "x-goog-storage-class"), ("az", "x-ms-access-tier")]
)
def test_only_records_get_the_storage_class(tmp_path, mock, scheme, header):
    driver = mocked(tmp_path, mock, scheme, **{"class": "Cool"})
    for name in ("a/b.0.log", "a/b.index"):
        done(driver, ef.PutObject, name, (b"x",))

    assert [headers.get(header) for method, _, headers in mock.requests if method == "PUT"] == ["Cool", None]


@pytest.mark.parametrize("endpoint", ["https://store.invalid:9000", "https://bucket.store.invalid:9000"])
def test_virtual_addressing_puts_the_bucket_before_the_host(endpoint):
    settings = {"remote.storage.url": "s3://bucket", "remote.storage.endpoint": endpoint}
    store = open_store(seaweed.settings(0, "") | settings | {"remote.storage.addressing.style": "virtual"}, 1000)

    signed_without_a_request = obstore.sign(store._store, "GET", "a/b", timedelta(minutes=1))

    assert signed_without_a_request.startswith("https://bucket.store.invalid:9000/a/b?")


def with_role(root, mock, monkeypatch, **variables):
    """A store without keys, for which every source of credentials is the mock."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name, value in {"AWS_METADATA_ENDPOINT": mock.url, "AWS_STS_ENDPOINT": mock.url, **variables}.items():
        monkeypatch.setenv(name, value)
    return mocked(root, mock, credentials="instance", key_id="", key_secret="")


def test_a_role_takes_its_region_from_the_environment(tmp_path, mock, monkeypatch):
    variables = {"AWS_REGION": "eu-west-1", "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
    done(with_role(tmp_path, mock, monkeypatch, **variables), ef.PutObject, "a/b", (b"x",))

    assert "/eu-west-1/s3/" in mock.requests[0][2]["authorization"]


@pytest.mark.parametrize("file", ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"])
def test_a_missing_token_file_is_named_as_the_cause(tmp_path, mock, monkeypatch, file):
    variables = {"AWS_ROLE_ARN": "arn", "AWS_CONTAINER_CREDENTIALS_FULL_URI": mock.url, file: f"{tmp_path}/none"}

    event = ask(with_role(tmp_path, mock, monkeypatch, **variables), ef.GetObject, "a/b", 0, 1)

    assert event.detail == "the token file of the role cannot be read"


def test_a_server_with_a_private_authority_is_trusted_only_with_its_ca_file(tmp_path):
    authority, context = Authority(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authority.issue("store"))
    with MockBucket(context) as mock:
        assert "certificate" in ask(mocked(tmp_path, mock), ef.PutObject, "a/b", (b"x",)).detail
        done(mocked(tmp_path, mock, ca_file=authority.file), ef.PutObject, "a/b", (b"x",))


@pytest.mark.parametrize(("content", "message"), [(None, "cannot read"), ("", "no valid"), ("text", "no valid")])
def test_a_ca_file_without_certificates_is_refused(tmp_path, content, message):
    if content is not None:
        (tmp_path / "ca.pem").write_text(content)

    with pytest.raises(ConfigError, match=message):
        s3(tmp_path, 0, endpoint="https://127.0.0.1:1", ca_file=str(tmp_path / "ca.pem"))
