"""A backup names each Kafka Streams application of which it has only some topics, and saves the settings of groups."""

import json

import pytest

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import GROUP, describe_configs
from odradek.io.client.member import GroupMember
from odradek.io.testing import Broker
from odradek.io.tools.backup import copying, save
from odradek.io.tools.backup.archive import MANIFEST, read_manifest
from tests.sim.commands.row import create_topic, produce

STREAMS_METADATA = "AgAAAZQ1Fz2A"
"""What Streams commits with an offset: a version, and the time of the partition."""
STANDBYS = "streams.num.standby.replicas"


class Application:
    """The topics and the group of an application that has processed its only input record."""

    def __init__(self, client, name):
        self.client = client
        self.name = name
        self.input = f"{name}.clicks"
        self.changelog = f"{name}-counts-store-changelog"
        self._processed = 0
        create_topic(client, self.input, [(0,)])
        create_topic(client, self.changelog, [(0,)], cleanup_policy="compact")
        self.receive()
        self.change_state()
        self.commit()

    def receive(self):
        produce(self.client, self.input, [0])

    def change_state(self):
        produce(self.client, self.changelog, [0])

    def commit(self):
        self._processed += 1
        partition = TopicPartition(self.input, 0)
        self.client.commit(self.name, {partition: self._processed}, metadata={partition: STREAMS_METADATA})

    def join(self):
        GroupMember(self.client, self.name, (self.input,)).join()


@pytest.fixture
def application(client, name):
    return Application(client, name)


@pytest.fixture
def home(tmp_path):
    return tmp_path / "saved"


@pytest.fixture
def named(odradek, application, home, monkeypatch):
    """`named(*options, meanwhile=action)` makes a backup, and returns the applications that it has named. The action
    runs just before the records are read."""

    def back_up(*options, meanwhile=lambda: None):
        def disturbed(*arguments):
            monkeypatch.setattr(save, "copy_logs", copying.copy_logs)
            meanwhile()
            copying.copy_logs(*arguments)

        monkeypatch.setattr(save, "copy_logs", disturbed)
        done = odradek("backup", home, "--json", *(options or ("--topic", f"{application.name}*")))
        groups = [group for group in done.objects[0]["inconsistent"] if group.startswith(application.name)]
        assert (f"application {application.name}" in done.err) == bool(groups) == done.code
        return groups

    return back_up


def test_an_application_that_works_during_the_backup_is_saved_as_it_is_at_the_end(odradek, application, named, home):
    def work():
        application.receive()
        application.change_state()
        application.commit()

    assert named(meanwhile=work) == []

    manifest = read_manifest(home)
    assert manifest.groups[application.name][TopicPartition(application.input, 0)].offset == 2
    assert [topic.logs[0].end for topic in manifest.topics.values()] == [2, 2]


def test_a_backup_that_release_0_10_has_marked_is_restored_only_on_request(odradek, application, named, home):
    named()
    content = json.loads((home / MANIFEST).read_text())
    content["inconsistent"] = {application.name: "it processed records during the backup"}
    (home / MANIFEST).write_text(json.dumps(content))

    for options in (("--verify",), ("--prefix", "copy-")):
        refused = odradek("restore", home, *options)
        assert (refused.code, f"application {application.name} may not match its offsets" in refused.err) == (1, True)
        odradek.ok("restore", home, *options, "--allow-inconsistent")
    odradek.ok("restore", home, "--verify", "--topic", application.input)


def test_an_idle_application_is_not_named(odradek, application, named, home):
    application.join()
    assert named() == []
    assert odradek.ok("restore", home, "--verify").err == ""


def test_an_application_is_named_if_its_state_is_saved_without_its_input(application, named, home):
    assert named("--topic", application.changelog) == [application.name]
    assert f"lacks {application.input}" in read_manifest(home).inconsistent[application.name]


def test_a_consumer_whose_name_also_fits_the_changelog_is_not_named(client, application, named):
    client.commit(f"{application.name}-counts", {TopicPartition(application.input, 0): 0})
    assert named("--topic", application.changelog) == [application.name]


def test_an_application_of_which_no_state_is_saved_is_not_named(application, named):
    assert named("--topic", application.input, meanwhile=application.change_state) == []


def own_settings(client, group):
    return {entry.name: entry.value for entry in describe_configs(client, GROUP, [group])[group] if entry.own}


@pytest.mark.parametrize(("options", "restored"), [((), {STANDBYS: "1"}), (("--no-groups",), {})])
def test_the_settings_of_a_group_are_restored_with_it(odradek, client, application, named, home, options, restored):
    client.change_configs(GROUP, application.name, {STANDBYS: "1"})
    named()

    odradek.ok("restore", home, "--prefix", "copy-", *options)

    assert own_settings(client, f"copy-{application.name}") == restored


def test_a_backup_that_has_nothing_to_add_has_the_manifest_of_earlier_releases(odradek, name, home):
    # A backup saves all quotas, and other tests leave some in the shared broker.
    with Broker() as broker, Client(broker.bootstrap_servers) as client:
        Application(client, name)
        odradek.ok("backup", home, "-b", broker.bootstrap_servers)

    assert list(json.loads((home / MANIFEST).read_text())) == ["format", "cluster_id", "at_ms", "topics", "groups"]
