"""Short descriptions of requests and responses."""

from odradek.core.effects import FileSlice
from odradek.core.wire.fetch import FetchableTopicResponse, FetchResponse, PartitionData
from odradek.core.wire.frames import encode_request, encode_response
from odradek.core.wire.produce import PartitionProduceResponse, ProduceResponse, TopicProduceResponse
from odradek.sim.clients import messages
from odradek.sim.report.dialogue import Dialogue


def asked(key, version, body, dialogue, correlation=7):
    chunks = encode_request(key, version, correlation, "c", body)
    return dialogue.received("n1", 1, b"".join(map(bytes, chunks))[4:])


def test_a_request_is_shown_with_the_partitions_and_offsets_it_is_about():
    assert (
        asked(
            1, 12, messages.fetch([(("t", 2), messages.FetchPosition(41))], messages.FetchLimits(0, 1, 100)), Dialogue()
        )
        == "Fetch v12 c7 t-2 from 41"
    )


def test_an_answer_is_shown_under_its_question_with_its_error_by_name():
    dialogue = Dialogue()
    asked(0, 9, messages.produce(("t", 2), b"", -1), dialogue)
    part = PartitionProduceResponse(index=2, error_code=19, base_offset=-1)
    body = ProduceResponse(responses=(TopicProduceResponse(name="t", partition_responses=(part,)),))

    assert dialogue.sent("n1", 1, encode_response(0, 9, 7, body)) == "Produce c7 t-2 NOT_ENOUGH_REPLICAS"


def test_records_that_are_still_in_a_file_are_not_read():
    dialogue = Dialogue()
    asked(1, 12, messages.fetch([(("t", 2), messages.FetchPosition(41))], messages.FetchLimits(0, 1, 100)), dialogue)
    part = PartitionData(partition_index=2, high_watermark=50, records=(FileSlice("f", 0, 300),))
    body = FetchResponse(responses=(FetchableTopicResponse(topic="t", partitions=(part,)),))

    assert dialogue.sent("n1", 1, encode_response(1, 12, 7, body)) == "Fetch c7 t-2 high 50 300b"


def test_bytes_that_are_no_request_are_called_nonsense():
    assert Dialogue().received("n1", 1, b"\xff" * 9) == "9 bytes of nonsense"


def test_on_a_connection_that_the_node_dialled_it_is_the_node_that_asks():
    dialogue = Dialogue()
    question = encode_request(
        1, 12, 7, "n1", messages.fetch([(("t", 2), messages.FetchPosition(41))], messages.FetchLimits(0, 1, 100))
    )
    answer = b"".join(map(bytes, encode_response(1, 12, 7, FetchResponse(error_code=56))))

    assert dialogue.sent("n1", -3, question) == "Fetch v12 c7 t-2 from 41"
    assert dialogue.received("n1", -3, answer[4:]) == "Fetch c7 KAFKA_STORAGE_ERROR"
