"""The shims beside Kafka 4.4's own tools, both at the same Kafka: options, output and exit codes.

Output is compared word by word in each line.  What differs on purpose is in `tests/jvm/twin/differences.toml`.
"""

import json
import re
import shlex
import sys
from contextlib import closing

import pytest

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import list_groups
from odradek.io.client.admin.offsets import LATEST, offsets_at
from odradek.io.shims import tools
from odradek.io.shims.options import Options
from tests.jvm.live_groups import MEMBERSHIP, live_groups
from tests.jvm.shims.java_tools import CLASS_OF, JavaTools, Ran
from tests.jvm.twin.side import Side
from tests.support.apache_kafka import SHARED, ApacheKafka
from tests.support.waiting import wait_until

SIDES = ("by-java", "by-shim")
FILES = {
    "offsets": {"version": 1, "partitions": [{"topic": "NAME", "partition": 0, "offset": 1}]},
    "plan": {"version": 1, "partitions": [{"topic": "NAME", "partition": 0, "replicas": [1]}]},
}

# In these lines NAME is a name for each side, and FILE:x one of `FILES`.  A line that begins with "?" is compared by
# its exit code alone; one with "~" lists things in any order, and those of other tests are left out.  Text after " < "
# is the input, with "/" between its lines.
STORIES = {
    "topics": """
        topics --create --topic NAME --partitions 2 --replication-factor 1 --config retention.ms=5000000
        topics -create -topic=NAME -if-not-exists
        topics --create --topic NAME
        topics --list --topic NAME stray words
        topics --list --topic -NAME
        topics --alter --topic NAME --partitions 3 --delete-config retention.ms
        topics --describe --topic NAME --under-replicated-partitions
        topics --describe --topic NAME --at-min-isr-partitions
        topics --describe --topic NAME-not
        topics --delete --topic NAME-not --if-exists
        ? topics --alter --topic NAME --partitions 1
        ? topics --list --describe
        ? topics --list --nonsense
        ? topics --list --topic
        topics --delete --topic NAME
    """,
    "records": """
        topics --create --topic NAME --partitions 1
        console-producer --topic NAME --sync --reader-property parse.key=true DASH < a-1/b-22
        console-producer -topic NAME --line-reader org.apache.kafka.tools.LineMessageReader < 4444
        console-consumer --topic NAME --partition 0 --offset earliest --max-messages 3 PRINT_ALL
        console-consumer --topic NAME --partition 0 --offset 1 --max-messages 1
        console-consumer --topic NAME --partition 0 --offset 0 --max-messages 3 --skip-message-on-error INTEGERS
        console-consumer --topic NAME --partition 0 --offset 0 --max-messages 3 --formatter NO_OP
        ? console-consumer --topic NAME --offset 1
        get-offsets --topic NAME
        get-offsets --topic-partitions NAME:0 --time -2
        get-offsets --topic NAME --time max-timestamp
        get-offsets --topic NAME --time earliest-pending-upload
        ? get-offsets --topic NAME-not
        delete-records --offset-json-file FILE:offsets
        get-offsets --topic NAME --time earliest
        leader-election --election-type preferred --topic NAME --partition 0
        ? reassign-partitions --execute --reassignment-json-file FILE:plan --disallow-replication-factor-change
        reassign-partitions --verify --reassignment-json-file FILE:plan --preserve-throttles
        reassign-partitions --list
        ? transactions describe-producers --topic NAME --partition 0
        transactions find-hanging --topic NAME
        ? transactions abort --topic NAME --partition 0 --start-offset 0
        ? transactions describe --transactional-id NAME
        transactions forceTerminateTransaction --transactionalId NAME
    """,
    "queue": """
        topics --create --topic NAME --partitions 1
        console-producer --topic NAME --sync < 1/22/4444/55555
        configs --alter --group NAME --add-config share.auto.offset.reset=earliest
        configs --describe --group NAME
        ? configs --alter --group NAME --add-config share.delivery.count.limit=1
        share-groups --reset-offsets --group NAME --topic NAME --to-earliest --execute
        share-groups --describe --group NAME
        console-share-consumer --topic NAME --group NAME --max-messages 1 --release ONE_BY_ONE PRINT_ALL
        console-share-consumer --topic NAME --group NAME --max-messages 4 --reject-message-on-error INTEGERS
        share-groups --describe --group NAME --members
        share-groups --reset-offsets --group NAME --all-topics --to-offset 2 --export --dry-run
        share-groups --reset-offsets --group NAME --topic NAME:0 --to-offset 9 --execute
        share-groups --reset-offsets --group NAME --all-topics --to-current --dry-run
        ? share-groups --reset-offsets --group NAME --all-topics --to-earliest
        ? console-share-consumer --topic NAME --reject --release
        ? console-share-consumer --topic NAME --group a --command-property group.id=b
        ? console-share-consumer --group NAME
        share-groups --delete-offsets --group NAME --topic NAME
        share-groups --describe --group NAME --offsets
        share-groups --delete --group NAME
        ? share-groups --describe --group NAME
        ? share-groups --delete --group NAME
    """,
    "configs": """
        topics --create --topic NAME
        configs --alter --topic NAME --add-config retention.ms=9999999,cleanup.policy=[compact,delete]
        configs --describe --entity-type topics --entity-name NAME
        configs --describe --topic NAME-not
        ? configs --describe --topic NAME-not --all
        ? configs --alter --topic NAME --add-config retention.ms=x
        configs --describe --broker 77
        configs --describe --broker 1
        configs --describe --group NAME
        configs --alter --group NAME --add-config consumer.session.timeout.ms=50000
        configs --describe --group NAME
        ~ configs --describe --entity-type groups
        configs --alter --group NAME --delete-config consumer.session.timeout.ms
        configs --alter --user NAME --add-config producer_byte_rate=10485760
        configs --describe --user NAME
        configs --alter --user NAME --delete-config producer_byte_rate
    """,
    "client-metrics": """
        client-metrics --describe --name NAME
        client-metrics --alter --name NAME --interval 60000 --metrics a.,b. --match client_id=NAME
        ~ client-metrics --describe --name NAME
        ~ client-metrics --list
        configs --alter --client-metrics NAME --add-config interval.ms=70000
        configs --describe --client-metrics NAME
        ~ configs --describe --entity-type client-metrics
        client-metrics --alter --name NAME --interval ''
        ~ client-metrics --describe
        ? client-metrics --alter --name NAME --interval 1
        ? client-metrics --alter --interval 60000
        client-metrics --delete --name NAME
        configs --describe --client-metrics NAME
    """,
    "acls": """
        ? acls --add --allow-principal User:NAME --operation Read --topic NAME
        acls --list --topic NAME
        acls --list --topic NAME --principal User:NAME
        ? acls --add --topic NAME
        acls --remove --topic NAME --force
        acls --list --topic NAME
    """,
    "cluster": """
        cluster cluster-id
        cluster list-end --include-fenced
        cluster list-endpoints --bootstrap-controller CONTROLLER
        ? cluster api-versions
        ? cluster unregister-controller --id 77
        ? broker-api-versions
        ? log-dirs --describe --broker-list 77
        features describe
        features desc --node-id 1
        features --bootstrap-controller CONTROLLER describe --node-id 1
        features version-mapping --release-version 4.0
        features feature-dependencies --feature eligible.leader.replicas.version=1
        features upgrade --feature group.version=1 --dry-run
        features disable --feature share.version --dry-run
        features downgrade --feature transaction.version=1 --dry-run
        ? features upgrade --release-version 4.4 --dry-run
        ? features upgrade --feature group.version=9
        ? features upgrade
        ? metadata-quorum describe --replication --human-readable
        ? metadata-quorum describe --status --human-readable
        ? metadata-quorum describe
        metadata-quorum remove-controller -i 7 -d AAAAAAAAAAAAAAAAAAAABw --dry-run --unregister
        consumer-groups --validate-regex 'orders-\\pL+'
        ? consumer-groups --validate-regex '(?=a)'
    """,
}
VIEWS = ("", "--verbose", "--members", "--members --verbose", "--state", "--state --verbose")
LIVE_GROUPS = [
    *(f"~ groups --list {options}" for options in ("", "--consumer", "--share", "--streams", "--protocol consumer")),
    "~ groups --list --group-type CLASSIC",
    "? groups --list --share --streams",
    *(f"~ consumer-groups --list {options}" for options in ("", "--state", "--type consumer --state stable")),
    "? consumer-groups --list --type share",
    *(f"consumer-groups --describe --group shims-{kind} {view}" for kind in ("classic", "consumer") for view in VIEWS),
    "? consumer-groups --describe --group shims-not",
    "? consumer-groups --delete --group shims-consumer",
    *(f"~ share-groups --list {options}" for options in ("", "--state", "--state empty")),
    "? share-groups --list --state assigning",
    *(f"share-groups --describe --group shims-share {view}" for view in VIEWS),
    *(f"? share-groups --{act} --group shims-{kind}" for act in ("describe", "delete") for kind in ("consumer", "not")),
    "? share-groups --delete --group shims-share",
    "? share-groups --delete-offsets --group shims-share --topic shims",
    "? share-groups --reset-offsets --group shims-share --all-topics --to-earliest --execute",
    "~ streams-groups --list",
    "~ streams-groups --list --state stable",
    *(f"streams-groups --describe --group shims-streams {view}" for view in VIEWS[:4]),
    "? streams-groups --describe --group shims-streams --state --verbose",
    "? streams-groups --describe --group shims-consumer",
    "? streams-groups --delete --group shims-streams",
]
EMPTY_GROUPS = """
    consumer-groups --describe --group shims-consumer
    consumer-groups --reset-offsets --group shims-consumer --all-topics --shift-by -2 --dry-run
    consumer-groups --reset-offsets --group shims-classic --topic shims:0 --to-earliest --export --dry-run
    consumer-groups --reset-offsets --group NAME --topic shims --to-offset 1 --execute
    consumer-groups --delete-offsets --group NAME --topic shims
    consumer-groups --delete --group NAME
    streams-groups --reset-offsets --group shims-streams --all-input-topics --to-earliest --dry-run
    streams-groups --reset-offsets --group shims-streams --input-topic shims --to-offset 1 --execute
"""
PRINTED = ("partition", "offset", "delivery", "headers", "key")
WORDS = {
    "PRINT_ALL": " ".join(f"--formatter-property print.{field}=true" for field in PRINTED),
    "INTEGERS": "--formatter-property value.deserializer=org.apache.kafka.common.serialization.IntegerDeserializer",
    "ONE_BY_ONE": "--command-property max.poll.records=1 --command-property share.acquire.mode=record_limit",
    "DASH": "--reader-property key.separator=-",
    "NO_OP": "org.apache.kafka.tools.consumer.NoOpMessageFormatter",
}


@pytest.fixture(scope="module")
def kafka():
    """Its idle controller writes no records: each would raise the epoch that `kafka-features describe` prints."""
    with ApacheKafka(SHARED | MEMBERSHIP | {"metadata.max.idle.interval.ms": "0"}) as running:
        yield running


@pytest.fixture(scope="module")
def java():
    with closing(JavaTools()) as running:
        yield running.run


@pytest.fixture(scope="module")
def catch_up(kafka):
    """Kafka's broker learns of a change a moment after its controller has answered.  This waits for that."""
    side = Side(kafka.bootstrap_servers)
    yield side.catch_up
    side.disconnect()


@pytest.fixture
def shim(capfd, monkeypatch, tmp_path):
    def run(tool, arguments, stdin=""):
        (tmp_path / "stdin").write_text(stdin)
        with open(tmp_path / "stdin") as file:
            monkeypatch.setattr(sys, "stdin", file)
            code = tools.main([f"kafka-{tool}", *arguments])
        return Ran(code, *capfd.readouterr())

    return run


@pytest.fixture
def differences(kafka, java, shim, catch_up, tmp_path):
    """Runs each line with both tools, and returns what differs."""

    def command(line, name):
        words = WORDS | {"CONTROLLER": kafka.config["controller.quorum.voters"].partition("@")[2]}
        for key, content in FILES.items():
            (tmp_path / key).write_text(json.dumps(content).replace("NAME", name))
            words[f"FILE:{key}"] = shlex.quote(str(tmp_path / key))
        line, _, stdin = line.lstrip("?~").replace("NAME", name).partition(" < ")
        tool, *arguments = shlex.split(re.sub("|".join(words), lambda found: words[found[0]], line))
        if "--bootstrap-controller" not in arguments:
            at = len(arguments) if tool == "cluster" else 0
            arguments[at:at] = ["--bootstrap-server", kafka.bootstrap_servers]
        return tool, arguments, stdin.replace("/", "\n")

    def seen(line, ran):
        rows = [row.split() for row in re.sub("|".join(SIDES), "SIDE", ran.out).splitlines() if row.strip()]
        if line.startswith("~"):
            rows = sorted(row for row in rows if re.search("SIDE|shims-|GROUP|=", " ".join(row)))
        return ran.code, None if line.startswith("?") else rows

    def compare(story, lines):
        found = []
        for line in filter(None, map(str.strip, lines)):
            catch_up()
            # Members heartbeat and commit between the two tools, so what only reads may be run again.
            for _ in range(3 if re.search("--describe|--list|get-offsets", line) else 1):
                both = [run(*command(line, f"{story}-{side}")) for run, side in zip((java, shim), SIDES, strict=True)]
                if seen(line, both[0]) == seen(line, both[1]):
                    break
            else:
                found.append(
                    "\n".join([line, *(f"  {outcome.code} {outcome.out!r} {outcome.err[:300]!r}" for outcome in both)])
                )
        return "\n".join(found)

    return compare


@pytest.mark.parametrize("tool", CLASS_OF)
def test_every_option_and_verb_of_kafka_is_known(java, shim, tool, monkeypatch):
    """An option that is refused with a reason is known too."""
    parsers, parse = [], Options.parse_args
    monkeypatch.setattr(Options, "parse_args", lambda self, words: parsers.append(self) or parse(self, words))
    assert shim(tool, ["--help"]).code == 0

    text = "".join(java(tool, ["--help"])[1:])
    listed = re.search(r"^  \{([\w,-]+)\}", text, re.MULTILINE)
    verbs = listed[1].split(",") if listed else re.findall(r"^    ([a-z][\w-]+)(?:  |$)", text, re.MULTILINE)
    text += "".join("".join(java(tool, [verb, "--help"])[1:]) for verb in verbs)
    heads = re.findall(r"^(?:  )?(-[\w-].*?)(?:  |$)", text, re.MULTILINE)
    options = {name for head in heads for name in re.findall(r"(?:^|, )(--?[a-zA-Z][\w.-]*)", head)}

    assert "--help" in options and len(options) > 3
    assert options - parsers[0]._option_string_actions.keys() == set()
    assert verbs == [] or set(verbs) == set(
        next(action.choices for action in parsers[0]._actions if action.dest == "verb")
    )


@pytest.mark.parametrize("story", STORIES)
def test_output_and_exit_codes_are_those_of_kafka(differences, story):
    found = differences(story, STORIES[story].splitlines())
    assert not found, found


def test_groups_of_all_four_types(differences, shim, kafka, tmp_path):
    def run(tool, line):
        return shim(tool, ["--bootstrap-server", kafka.bootstrap_servers, *line.split()])

    def states():
        return {group.name: group.state for group in list_groups(client) if group.name.startswith("shims-")}

    with Client(kafka.bootstrap_servers) as client, live_groups(kafka, "shims", tmp_path / "state") as members:
        found = differences("groups", LIVE_GROUPS)
        members.communicate(b"\n", timeout=120)
        wait_until(lambda: set(states().values()) == {"Empty"}, "groups without members")
        found += differences("groups", EMPTY_GROUPS.splitlines())
        assert not found, found

        planned = run("consumer-groups", "--reset-offsets --all-groups --all-topics --to-earliest --dry-run").out
        assert set(re.findall(r"^shims-\w+", planned, re.MULTILINE)) == {"shims-classic", "shims-consumer"}
        reset = "--reset-offsets --group shims-streams --all-input-topics --to-earliest --execute"
        assert "not an internal topic" in run("streams-groups", f"{reset} --delete-internal-topic shims").out
        assert "Error:" in run("streams-groups", "--delete --group shims-classic").out
        assert "Error:" in run("share-groups", "--delete --group shims-classic").out
        assert "shims-streams-counts-changelog" in client.cluster(None).topics
        assert run("streams-groups", "--delete --group shims-streams --delete-all-internal-topics").code == 0
        assert states().keys() == {"shims-classic", "shims-consumer", "shims-share"}
        wait_until(lambda: "shims-streams-counts-changelog" not in client.cluster(None).topics, "the deletion")
        assert "shims" in client.cluster(None).topics


def test_committed_offsets_are_formatted_as_by_kafka(java, shim, kafka, catch_up):
    at, group = ["--bootstrap-server", kafka.bootstrap_servers], "h"  # Its hash is even: it is in partition 0 of two.
    shim("topics", [*at, "--create", "--topic=formatted"])
    catch_up()
    shim("consumer-groups", [*at, "--group", group, "--reset-offsets", "--topic=formatted", "--to-latest", "--execute"])
    shim("consumer-groups", [*at, "--group", group, "--delete"])
    with Client(kafka.bootstrap_servers) as client:
        (count,) = offsets_at(client, {TopicPartition("__consumer_offsets", 0): LATEST}).values()
    read = [*at, "--topic=__consumer_offsets", "--partition=0", "--offset=earliest", f"--max-messages={count}"]
    read.append("--timeout-ms=60000")
    read.append("--formatter=org.apache.kafka.tools.consumer.OffsetsMessageFormatter")

    ours = [line for line in shim("console-consumer", read).out.splitlines() if f'"group":"{group}"' in line]
    theirs = java("console-consumer", read).out

    assert [json.loads(line)["value"] is None for line in ours] == [False, True]
    assert all(line in theirs for line in ours)
