"""The buffers of large frames."""

from io import BytesIO
from random import Random

import pytest

from odradek.core.limits import Limits
from odradek.io.broker.network.inbox import GROWTH, Inbox, Receiver


class Stream(BytesIO):
    recv_into = BytesIO.readinto


def received(receiver, payload):
    inbox, stream = Inbox(), Stream(len(payload).to_bytes(4) + payload)
    while not (frames := receiver.receive(inbox, stream, 1)):
        assert not inbox.gone
    return frames[0]


def test_a_buffer_is_used_again_only_when_no_view_of_it_is_left():
    rng = Random(1)
    receiver = Receiver(Limits(receive_buffer_bytes=64, partial_bytes_first=8))
    kept, last, reused = [], None, 0
    for _ in range(500):
        payload = rng.randbytes(rng.choice((100, 990, 1000, 1000, 1010)))
        frame = received(receiver, payload)
        assert frame == payload
        reused += frame.obj is last
        last = frame.obj
        if rng.random() < 0.3:
            kept.append((frame[5:], payload[5:]))
        del frame

    assert all(view == payload for view, payload in kept)
    assert reused > 100
    assert receiver.partial_bytes == 0


def test_a_large_frame_that_has_arrived_takes_one_call():
    receiver = Receiver(Limits(receive_buffer_bytes=64, partial_bytes_first=8))
    payload = Random(2).randbytes(200)
    stream = Stream(2 * (len(payload).to_bytes(4) + payload))

    assert receiver.receive(Inbox(), stream, 1) == [payload]
    assert (stream.tell(), receiver.partial_bytes) == (204, 0)


@pytest.mark.parametrize(("size", "count"), [(96, 10), (12, 16)])
def test_one_call_takes_a_bounded_number_of_the_large_frames_that_have_arrived_and_one_read_of_small_ones(size, count):
    receiver, inbox = Receiver(Limits(receive_buffer_bytes=256, partial_bytes_first=8)), Inbox()
    payloads = [Random(number).randbytes(size) for number in range(100)]
    stream = Stream(b"".join(size.to_bytes(4) + payload for payload in payloads))

    came = receiver.receive(inbox, stream, 1)
    assert came == payloads[: len(came)]
    assert count <= len(came) <= count + 1
    while not inbox.gone:
        came += receiver.receive(inbox, stream, 1)
    assert (came, receiver.partial_bytes) == (payloads, 0)


def test_one_call_grows_the_buffer_of_a_frame_only_once():
    receiver, inbox = Receiver(Limits(receive_buffer_bytes=64, partial_bytes_first=8)), Inbox()

    assert receiver.receive(inbox, Stream((10_000).to_bytes(4) + bytes(10_000)), 1) == []
    assert inbox.came == GROWTH * 60
