"""Both sides of SCRAM, against the example of RFC 7677 and against wrong messages."""

from base64 import b64decode, b64encode

import pytest

from odradek.core.security.sasl.exchange import AuthenticatedIdentity, LoginFailed
from odradek.core.security.sasl.scram import SCRAMS, ScramProver, ScramVerifier

SCRAM = SCRAMS["SCRAM-SHA-256"]
CLIENT, SERVER, SALT = "rOprNGfwEbeRWgbNEkqO", "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0", "W22ZaJ0SNY7soEsUEjb6gQ=="
FIRST = f"n,,n=user,r={CLIENT}"
CHALLENGE = f"r={CLIENT}{SERVER},s={SALT},i=4096"
FINAL = f"c=biws,r={CLIENT}{SERVER},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
SIGNATURE = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
SALTED = SCRAM.salted("pencil", b64decode(SALT), 4096)
KEYS = SCRAM.keys(SALTED, b64decode(SALT), 4096)


def verified(*messages, nonce=SERVER):
    verifier = ScramVerifier(SCRAM, nonce, lambda name, is_token, wall: (KEYS, AuthenticatedIdentity(name)))
    return [verifier.step(message.encode(), 0) for message in messages]


def prover():
    return ScramProver(SCRAM, CLIENT, "user", lambda salt, iterations: SALTED)


def proved(final):
    """With a correct proof, so that only the check of the other fields can refuse it."""
    signature = SCRAM.signed(KEYS.stored_key, f"{FIRST[3:]},{CHALLENGE},{final}")
    proof = bytes(a ^ b for a, b in zip(signature, SCRAM.signed(SALTED, "Client Key"), strict=True))
    return f"{final},p={b64encode(proof).decode()}"


def test_both_sides_say_what_the_standard_says():
    one = prover()
    assert (one.first(), one.step(CHALLENGE.encode()), one.step(SIGNATURE)) == (FIRST.encode(), FINAL.encode(), None)
    assert verified(FIRST, FINAL) == [(CHALLENGE.encode(), None), (SIGNATURE, AuthenticatedIdentity("user"))]


def test_the_nonce_as_old_librdkafka_sends_it_is_accepted():
    assert verified(FIRST, proved(f"c=biws,r={CLIENT}{CLIENT}{SERVER}"))[1][1]


@pytest.mark.parametrize("nonce", [CLIENT, SERVER, CLIENT + SERVER[:-1], f"x{CLIENT}{SERVER}", f"{CLIENT}{SERVER}x"])
def test_a_final_message_with_another_nonce_is_refused(nonce):
    with pytest.raises(LoginFailed, match="nonce"):
        verified(FIRST, proved(f"c=biws,r={nonce}"))


def test_a_recorded_exchange_cannot_be_replayed():
    with pytest.raises(LoginFailed):
        verified(FIRST, FINAL, nonce="another")


def test_another_channel_binding_is_refused():
    for messages in ((FIRST, proved(f"c=eSws,r={CLIENT}{SERVER}")), ("p=tls-unique" + FIRST[1:],)):
        with pytest.raises(LoginFailed, match="channel binding"):
            verified(*messages)


def test_no_changed_or_shortened_final_message_is_accepted():
    for at in range(len(FINAL)):
        for wrong in (FINAL[:at], FINAL[:at] + "/" + FINAL[at + 1 :], FINAL[:at] + "ü"):
            with pytest.raises(LoginFailed):
                verified(FIRST, wrong)


@pytest.mark.parametrize("iterations", [1, 4095, 16385, 2**31])
def test_a_server_cannot_choose_any_number_of_iterations(iterations):
    with pytest.raises(LoginFailed, match="iterations"):
        prover().step(CHALLENGE.replace("4096", str(iterations)).encode())


def test_a_server_must_repeat_the_nonce_and_know_the_password():
    one = prover()
    with pytest.raises(LoginFailed, match="nonce"):
        one.step(CHALLENGE.replace(CLIENT, "x").encode())
    one.step(CHALLENGE.encode())
    with pytest.raises(LoginFailed, match="impostor"):
        one.step(b"")
