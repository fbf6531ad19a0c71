"""The main scenarios of `compat/`, with a real broker and the clients that are Python libraries."""

from tests.compat.conftest import broker, helper, run_with_each, start_worker, worker, workers
from tests.compat.harness import CLIENTS
from tests.compat.test_groups import test_a_group_goes_on_where_it_committed_and_can_be_deleted_only_without_members
from tests.compat.test_records import (
    test_reading_from_a_timestamp_starts_at_the_first_record_that_late,
    test_thousands_of_records_come_back_byte_for_byte,
)
from tests.compat.test_restart import test_a_kill_loses_nothing_acknowledged_and_doubles_nothing
from tests.compat.test_transactions import test_every_client_can_begin_again_under_the_same_id

__all__ = [
    "broker",
    "helper",
    "start_worker",
    "test_a_group_goes_on_where_it_committed_and_can_be_deleted_only_without_members",
    "test_a_kill_loses_nothing_acknowledged_and_doubles_nothing",
    "test_every_client_can_begin_again_under_the_same_id",
    "test_reading_from_a_timestamp_starts_at_the_first_record_that_late",
    "test_thousands_of_records_come_back_byte_for_byte",
    "worker",
    "workers",
]


def pytest_generate_tests(metafunc):
    run_with_each([CLIENTS[name] for name in ("librdkafka", "kafka-python", "aiokafka")], metafunc)
