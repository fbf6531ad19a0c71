"""An object server on the loopback address, with the single puts, gets, deletes and listings of all three clouds.
It also has the multipart uploads of S3.

It checks no signature and no checksum header, as some real servers do not.
"""

import re
import ssl
import time
from collections.abc import Callable
from urllib.parse import parse_qsl, unquote, urlsplit

from tests.support.loopback_server import LoopbackServer, QuietHandler

PIECE_BYTES = 16 * 1024
S3_LISTING = (
    "<ListBucketResult>{}</ListBucketResult>",
    "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
)
"""The formats of a page and of one entry. GCS has the same."""
AZURE_LISTING = (
    "<EnumerationResults><Blobs>{}</Blobs></EnumerationResults>",
    "<Blob><Name>{}</Name><Properties><Content-Length>{}</Content-Length><Content-Type>text/plain</Content-Type>"
    "<Last-Modified>Thu, 01 Jan 2026 00:00:00 GMT</Last-Modified></Properties></Blob>",
)


class MockBucket(LoopbackServer):
    """This server stores `objects` by their paths, and records the method, path and headers of all `requests`."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(_Handler, tls=tls)
        self.objects: dict[str, bytes | None] = {}
        self.requests: list[tuple[str, str, dict[str, str]]] = []
        self.transform_put: Callable[[bytes], bytes | None] = bytes
        """A function that turns the body of a put into what is stored. If it returns None, nothing is stored."""
        self.refusal: tuple[int, str] | None = None
        """The status and the error code with which every get is answered."""
        self.checksums: bool | None = None
        """Whether a put must have a checksum header, as under Object Lock, or must have none. None accepts both."""
        self.checksum_refusal = (400, "InvalidRequest")
        """The status and the error code for a put that violates `checksums`."""
        self.put_errors: list[tuple[int, str]] = []
        """The statuses and error codes for the next valid puts. Each is used once."""
        self.parts: dict[str, dict[int, bytes]] = {}
        """The parts of the unfinished multipart upload of each path, by their numbers."""
        self.pause_s = 0.0
        """The time that each 16 KiB of a body take, in both directions."""


class _Handler(QuietHandler):
    server: MockBucket

    def do_PUT(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        time.sleep(len(body) // PIECE_BYTES * self.server.pause_s)
        if self.server.checksums not in (None, "x-amz-checksum-sha256" in self.headers):
            self._refuse(*self.server.checksum_refusal)
            return
        path, _, query = self.path.partition("?")
        part_number = int(dict(parse_qsl(query)).get("partNumber", 0))
        if self.server.put_errors and part_number <= 1:
            self._refuse(*self.server.put_errors.pop(0))
            return
        if part_number:
            self.server.parts.setdefault(path, {})[part_number] = body
        else:
            self.server.objects[unquote(self.path)] = self.server.transform_put(body)
        self._respond(200, b"")

    def do_DELETE(self) -> None:
        self._respond(204 if "?uploadId" in self.path else self._delete(self.path), b"")

    def _delete(self, path: str) -> int:
        return 404 if self.server.objects.pop(unquote(path), None) is None else 202

    def do_POST(self) -> None:
        path, _, query = self.path.partition("?")
        if query.startswith("uploads"):
            self._respond(200, b"<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
        elif query.startswith("uploadId"):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.server.objects[unquote(path)] = b"".join(
                part for _, part in sorted(self.server.parts.pop(path).items())
            )
            self._respond(200, b"<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>")
        else:
            self._delete_in_batch()

    def _delete_in_batch(self) -> None:
        """Serve one of Azure's batches, with a single delete."""
        (path,) = re.findall(r"DELETE (\S+)", self.rfile.read(int(self.headers["Content-Length"])).decode())
        part = f"Content-Type: application/http\r\nContent-ID: 0\r\n\r\nHTTP/1.1 {self._delete(path)} Done\r\n\r\n"
        self._respond(202, f"--batch\r\n{part}--batch--\r\n".encode())

    def _list(self, query: dict[str, str]) -> None:
        sizes = {path.split("/", 2)[2]: len(data or b"") for path, data in sorted(self.server.objects.items())}
        page, entry = AZURE_LISTING if "comp" in query else S3_LISTING
        names = [name for name in sizes if name.startswith(query["prefix"]) and name > query.get("start-after", "")]
        entries = [entry.format(name, sizes[name]) for name in names if name >= query.get("startFrom", "")]
        self._respond(200, page.format("".join(entries)).encode())

    def do_GET(self) -> None:
        if query := dict(parse_qsl(urlsplit(self.path).query)):
            self._list(query)
            return
        data = self.server.objects.get(unquote(self.path))
        if data is None or self.server.refusal:
            self._refuse(*self.server.refusal or (404, "NoSuchKey"))
            return
        first, last = map(int, re.findall(r"\d+", self.headers["Range"]))
        last = min(last, len(data) - 1)
        self._respond(206, data[first : last + 1], f"bytes {first}-{last}/{len(data)}")

    def _refuse(self, status: int, code: str) -> None:
        self._respond(status, f"<Error><Code>{code}</Code></Error>".encode())

    def _respond(self, status: int, body: bytes, content_range: str = "") -> None:
        self.server.requests.append((self.command, self.path, {k.lower(): v for k, v in self.headers.items()}))
        self.send_response(status)
        self.send_header("ETag", '"no checksum"')
        self.send_header("Last-Modified", self.date_time_string())
        self.send_header("Content-Length", str(len(body)))
        if self.command == "POST":
            self.send_header("Content-Type", "multipart/mixed; boundary=batch")
        if content_range:
            self.send_header("Content-Range", content_range)
        self.end_headers()
        for position in range(0, len(body), PIECE_BYTES):
            self.wfile.write(body[position : position + PIECE_BYTES])
            time.sleep(self.server.pause_s)
