"""The stand-in for SMTP takes mail from a real client, with a login and with both ways to begin TLS."""

import sys
from random import Random

from odradek.sim.testing import simulate
from odradek.sim.testing.scenarios.smtp_stand_in import Mail, SmtpStandIn, parse_mail
from odradek.sim.testing.traced.probe import why_impossible
from tests.support.peers import unavailable

CLIENT = """
import smtplib, ssl, email.message
message = email.message.EmailMessage()
message["From"], message["To"], message["Bcc"], message["Subject"] = "shop@x", "ann@x", "bob@x", "Gr\\xfc\\xdfe"
message.set_content(".order-1")
message.add_attachment(b"%PDF", "application", "pdf", filename="invoice.pdf")
context = ssl.create_default_context()
plain, upgraded = smtplib.SMTP("mail", 25, "shop"), smtplib.SMTP("mail", 25, "shop")
upgraded.starttls(context=context)
secure = smtplib.SMTP_SSL("mail", 25, "shop", context=context)
for server, login in (plain, "plain"), (upgraded, "login"), (secure, "plain"):
    server.user = server.password = "shop"
    server.ehlo()
    server.auth(login, getattr(server, "auth_" + login), initial_response_ok=server is plain)
    assert server.docmd("DATA")[0] == 503
    server.send_message(message)
    server.quit()
"""


async def sends_three_mails(world):
    mails = world.result = []
    world.run_stand_in("mail:25", SmtpStandIn(world.take_controls().stage, "mail:25", mails.append).serve())
    client = world.spawn([sys.executable, "-c", CLIENT], traced=True)
    await world.eventually(lambda: len(mails) == 3 or client.crashes)
    assert mails == [Mail("shop@x", ["ann@x", "bob@x"], "Grüße", ".order-1", ["invoice.pdf"])] * 3, client.last_error


def test_mail_arrives_in_plain_text_after_starttls_and_through_tls():
    if reason := why_impossible():
        unavailable(reason)

    assert simulate(sends_three_mails, [0], faults="none", nodes=1)


def test_a_damaged_message_is_still_a_mail():
    message = b'Subject: =?utf-8?q?a?=\r\nContent-Type: multipart/mixed; boundary="b"\r\n\r\n--b\r\n'
    message += b"Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: base64\r\n\r\ndGVh\r\n--b--\r\n"
    randomness = Random(1)
    texts = set()
    for _ in range(300):
        at = randomness.randrange(len(message))
        texts.add(parse_mail("a", ["b"], message[:at] + randomness.randbytes(1) + message[at + 2 :]).text)

    assert texts > {"tea"}
