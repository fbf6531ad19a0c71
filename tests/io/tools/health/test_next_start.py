"""Health on a real node whose issuer expires, or whose files no longer load."""

from pathlib import Path

import pytest

from odradek.io.testing import Broker, BrokerFailed
from tests.support.pki import Authority
from tests.support.scraping import http_port, scrape
from tests.support.waiting import wait_until

LISTENER = {"listeners": "SSL://127.0.0.1:0"}


@pytest.fixture
def findings(odradek):
    def of(broker, authority):
        tls = ("-X", "security.protocol=SSL", "-X", f"ssl.truststore.location={authority.file}")
        ran = odradek("cluster", "health", "-b", broker.bootstrap_servers, *tls, "-o", "json")
        (report,) = ran.objects
        assert report["nodes"][0]["answered"]
        return {row["finding"]: row["text"] for row in report["findings"] if row["finding"] != "disk-nearly-full"}

    return of


def test_an_issuer_that_expires_is_named_by_health_the_log_and_the_metric(findings, tmp_path):
    authority = Authority(tmp_path, days=0.1)
    with Broker(config=LISTENER | authority.settings("n") | {"http.listener": "0"}) as broker:
        text = findings(broker, authority)["certificate-expiring"]
        expiry = scrape(http_port(broker.ready_line))["odradek_certificate_expiry_timestamp_seconds{listener=SSL}"]

        assert text.startswith("the issuer CN=ca of the certificate of node 0 for SSL expires at ")
        assert expiry == authority.certificate.not_valid_after_utc.timestamp()
        assert 'subject="CN=ca"' in broker.log()


@pytest.mark.expects_errors("not renewed", "belongs to the private key")
def test_half_a_renewal_is_reported_until_it_is_complete(findings, tmp_path):
    authority = Authority(tmp_path)
    key = Path(authority.issue("key", subject="CN=n"))
    certificate = Path(authority.written("certificate", key.read_bytes()))
    config = LISTENER | {"ssl.key.location": str(key), "ssl.certificate.location": str(certificate)}
    with Broker(config=config) as broker:
        authority.issue("certificate", subject="CN=n")

        wait_until(lambda: findings(broker, authority), "a finding about the files", 0.5)
        assert findings(broker, authority) == {
            "restart-would-fail": "node 0 could not start again, because ssl.certificate.location for SSL no longer "
            "loads: none of its certificates belongs to the private key"
        }
        with pytest.raises(BrokerFailed, match="belongs to the private key"), Broker(config=config):
            pass

        authority.written("key", certificate.read_bytes())
        wait_until(lambda: not findings(broker, authority), "the end of the finding", 0.5)
