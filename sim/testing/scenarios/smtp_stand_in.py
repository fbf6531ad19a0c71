"""An SMTP stand-in plays the mail server of the services (RFC 5321). It accepts every login and every mail, and passes
nothing on. Like an HTTP stand-in it runs in the scenario's event loop, behind the gateway that ends TLS.

Invariant: a mail is recorded before it is confirmed, and only if all of it has arrived.
"""

import asyncio
import email
import email.policy
import socket
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final, NamedTuple

from odradek.sim.testing.observing.observed import MAIL, Change
from odradek.sim.testing.scenarios.http_stand_in import serve_connections
from odradek.sim.testing.services.stage import Stage

MAIL_BYTES_MAX: Final = 16 << 20
RECIPIENTS_MAX: Final = 1000
GREETING_DELAY_S: Final = 0.05
"""Most clients that begin with TLS do so within this time. At an address in `Credentials.implicit_tls`, the gateway
holds the greeting back for as long as the client needs."""
EXTENSIONS: Final = ("8BITMIME", "SMTPUTF8", "STARTTLS", "AUTH PLAIN LOGIN", f"SIZE {MAIL_BYTES_MAX}")
LOGIN_PROMPTS: Final = ("VXNlcm5hbWU6", "UGFzc3dvcmQ6")
"""`Username:` and `Password:` in Base64."""
FIXED_REPLIES: Final = {
    "EHLO": "".join(f"250-{line}\r\n" for line in ("localhost", *EXTENSIONS)) + "250 HELP",
    "HELO": "250 localhost",
    "STARTTLS": "220 Ready for TLS",
    "NOOP": "250 OK",
    "RSET": "250 OK",
    "QUIT": "221 Bye",
}


class Mail(NamedTuple):
    """This is a mail that a service has sent."""

    sender: str
    recipients: list[str]
    """These are the addresses of the envelope, so they include the blind copies."""
    subject: str
    text: str
    """The decoded plain text, or else the HTML."""
    attachments: list[str]
    """The names of the attached files."""
    html: str = ""
    """The decoded HTML, if the mail has it beside a plain text."""


def mail_target(address: str) -> str:
    """Return the name under which reports show the mails to a server."""
    return f"mail via {address}"


def parse_mail(sender: str, recipients: list[str], data: bytes) -> Mail:
    """Decode a message. One that is malformed keeps all its bytes as its text."""
    try:
        message = email.message_from_bytes(data, policy=email.policy.default)
        body = message.get_body(("plain", "html"))
        names = [name for part in message.walk() if (name := part.get_filename())]
        text = "" if body is None else body.get_content().strip()
        page = message.get_body(("html",))
        html = "" if page is None or page is body else page.get_content().strip()
        return Mail(sender, recipients, str(message["subject"] or ""), text, names, html)
    except LookupError, ValueError, AttributeError, RecursionError:
        return Mail(sender, recipients, "", data.decode(errors="replace"), [])


class SmtpStandIn:
    """This class serves one `host:port`, and gives each mail to `deliver`."""

    def __init__(self, stage: Stage, address: str, deliver: Callable[[Mail], object]) -> None:
        self.address = address
        self._stage = stage
        self._deliver = deliver
        self._listener = socket.create_server(("127.0.0.1", 0))
        stage.forward(address, self._listener.getsockname()[1])

    async def serve(self) -> None:
        """Serve until the task is cancelled."""
        await serve_connections(self._stage, self._listener, self._serve_connection)

    async def _serve_connection(self, connection: socket.socket, client: str) -> None:
        reader, writer = await asyncio.open_connection(sock=connection, limit=MAIL_BYTES_MAX)
        with closing(writer), suppress(OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError):
            await asyncio.sleep(GREETING_DELAY_S)
            await _Dialogue(reader, writer, lambda mail: self._record(mail, client)).run()

    def _record(self, mail: Mail, client: str) -> None:
        self._deliver(mail)
        recipients = ", ".join(mail.recipients)
        text = f"sent the mail {mail.subject[:100]!r} to {recipients[:100]}"
        change = Change(mail_target(self.address), f"{recipients} {mail.subject} {mail.text} {mail.html}", text)
        observed = self._stage.observed
        observed.add(observed.latest_life(client), MAIL, text, detail=self.address, changes=(change,))


class _Dialogue:
    """This is the server's side of one connection."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, deliver: Callable[[Mail], object]
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._deliver = deliver
        self._envelope: list[str] = []
        """The sender and then the recipients of the mail that has begun."""

    async def run(self) -> None:
        self._send("220 localhost ESMTP")
        verb = ""
        while verb != "QUIT":
            line = (await self._reader.readuntil(b"\n")).decode(errors="replace").strip()
            verb = line.partition(" ")[0].upper()
            self._send(await self._reply_to(verb, line))
            await self._writer.drain()

    async def _reply_to(self, verb: str, line: str) -> str:
        if verb in ("MAIL", "RSET", "EHLO", "HELO"):
            self._envelope = []
        if verb == "AUTH":
            words = line.upper().split()
            prompts = LOGIN_PROMPTS if words[1:2] == ["LOGIN"] else ("",)
            for prompt in prompts[len(words[2:]) :]:  # The command may bring the first response with it.
                self._send(f"334 {prompt}")
                await self._reader.readuntil(b"\n")
            return "235 Authenticated"
        if verb == "MAIL" or (verb == "RCPT" and self._envelope):
            if len(self._envelope) > RECIPIENTS_MAX:
                return "452 Too many recipients"
            self._envelope.append(line.partition(":")[2].strip().partition(" ")[0].strip("<>"))
            return "250 OK"
        if verb == "DATA" and len(self._envelope) > 1:
            return await self._receive_message()
        return FIXED_REPLIES.get(verb, "503 Bad sequence" if verb in ("RCPT", "DATA") else "502 Not implemented")

    async def _receive_message(self) -> str:
        self._send("354 Go ahead")
        sender, *recipients = self._envelope
        self._envelope = []
        data = bytearray()
        while (line := await self._reader.readuntil(b"\n")) != b".\r\n":
            if len(data) <= MAIL_BYTES_MAX:
                data += line.removeprefix(b".")
        if len(data) > MAIL_BYTES_MAX:
            return "552 Message too large"
        self._deliver(parse_mail(sender, recipients, bytes(data)))
        return "250 OK"

    def _send(self, reply: str) -> None:
        self._writer.write(f"{reply}\r\n".encode())
