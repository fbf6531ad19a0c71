"""`odradek apply` against Apache Kafka, which hides its super users, and validates other things than Odradek."""

from tests.support.apache_kafka import ApacheKafka
from tests.support.applying import AUTHORIZER, check_export_drift_and_pruning


def test_kafka_is_exported_drifts_and_is_pruned(tmp_path, capfd, monkeypatch):
    with ApacheKafka(AUTHORIZER) as kafka:
        check_export_drift_and_pruning(kafka.bootstrap_servers, tmp_path, capfd, monkeypatch)
