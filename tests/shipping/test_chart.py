"""What Helm makes of the chart, without a cluster."""

import json
import re
import shutil

import pytest
import yaml

from odradek.core.config.remote import check_store
from odradek.core.types import VERSION
from odradek.io.tools.apply.declared import read_declared
from tests.docs.markdown import blocks
from tests.shipping.kubelet import expand
from tests.shipping.programs import CHART, ROOT, CommandFailed, output_of, program
from tests.support.applying import PRODUCTION, SHOP_SCOPE
from tests.support.releases import PREVIOUS_FORMAT, unpack

MANUAL = blocks((ROOT / "docs/operating/kubernetes.md").read_text("utf-8"))
EXAMPLES = {block.file: yaml.safe_load(block.text) for block in MANUAL if block.file}
SASL = {"sasl": {"existingSecret": "users"}}
NODE_PORTS = {"enabled": True, "type": "NodePort"}


def render(values, release="odradek", chart=CHART, options=()):
    """Return the objects by "KIND/NAME"."""
    text = output_of(program("helm"), "template", release, chart, "--values=-", *options, input=json.dumps(values))
    return {f"{item['kind']}/{item['metadata']['name']}": item for item in yaml.safe_load_all(text) if item}


def pod_of(workload):
    return workload["spec"]["template"]["spec"]


def settings_of(values, *options):
    arguments = pod_of(render(values, options=options)["StatefulSet/odradek"])["containers"][0]["args"]
    return dict(expand(argument, {"POD_NAME": "expanded"}).split("=", 1) for argument in arguments)


def test_the_chart_has_the_version_of_the_package():
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text("utf-8"))

    assert chart["appVersion"] == VERSION
    assert chart["version"] == re.sub(r"\.?([a-z]+)", r"-\1", VERSION)


@pytest.mark.parametrize(
    ("values", "target"),
    [
        ({}, str(256 << 20)),
        ({"resources": {"limits": {"memory": "1.5Gi"}}}, str(1536 << 20)),
        ({"resources": {"requests": {"memory": "300M"}}}, "300000000"),
        ({"resources": {"requests": {"memory": 268435456}}}, "268435456"),
        ({"resources": {"requests": {"memory": "1e9"}}}, None),
        ({"resources": None}, None),
        ({"config": {"memory.target.bytes": -1}}, "-1"),
    ],
)
def test_the_memory_of_a_pod_is_the_target_of_its_node(values, target):
    assert settings_of(values).get("memory.target.bytes") == target


def all_examples():
    """Return the values of all the manual's examples together."""
    return {
        name: value for file, example in EXAMPLES.items() if file != "Chart.yaml" for name, value in example.items()
    }


def test_the_values_of_the_manual_give_the_same_objects_each_time():
    values = all_examples()
    objects = render(values)

    assert objects["Service/odradek-2-external"]["spec"]["type"] == "LoadBalancer"
    assert objects == render(values)


def test_old_and_new_releases_of_external_dns_find_the_host_of_a_node():
    annotations = render(all_examples())["Service/odradek-2-external"]["metadata"]["annotations"]

    for prefix in ("external-dns.alpha.kubernetes.io", "external-dns.kubernetes.io"):
        assert annotations[f"{prefix}/hostname"] == "kafka-2.example.com"


@pytest.mark.parametrize(
    "values",
    [
        {"external": NODE_PORTS | {"allowWithoutLogin": True}},
        {"sasl": {"existingSecret": "users"}},
        {"tls": {"existingSecret": "tls"}, "config": {"listener.name.external.ssl.client.auth": "required"}},
    ],
)
def test_nodes_are_exposed_with_a_login_or_on_request(values):
    assert "Service/odradek-0-external" in render({"external": NODE_PORTS} | values)


def test_another_chart_can_depend_on_it(tmp_path):
    shutil.copytree(CHART, tmp_path / "odradek/io/deploy/chart")
    parent = tmp_path / "shop"
    (parent / "templates").mkdir(parents=True)
    (parent / "Chart.yaml").write_text(json.dumps(EXAMPLES["Chart.yaml"]))
    (parent / "templates/shop.yaml").write_text(
        "kind: ConfigMap\nmetadata: {name: shop}\n"
        'data:\n  at: {{ with .Subcharts.kafka }}{{ include "odradek.bootstrapServers" . }}{{ end }}'
    )
    output_of(program("helm"), "dependency", "update", "--skip-refresh", parent, env={"HOME": tmp_path})

    shared = {"any": 1, "imageRegistry": "mirror", "imagePullSecrets": ["a", {"name": "b"}], "storageClass": "fast"}
    on_openshift = ["--api-versions=security.openshift.io/v1"]

    objects = render({"global": shared, "kafka": {"enabled": True, "replicas": 3}}, "shop", parent, on_openshift)

    assert objects["ConfigMap/shop"]["data"] == {"at": "shop-kafka.default.svc.cluster.local:9092"}
    nodes = objects["StatefulSet/shop-kafka"]
    assert (nodes["spec"]["replicas"], nodes["spec"]["minReadySeconds"]) == (3, 35)
    assert nodes["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] == "fast"
    assert pod_of(nodes)["containers"][0]["image"] == f"mirror/odradek:{VERSION}"
    assert pod_of(nodes)["imagePullSecrets"] == [{"name": "a"}, {"name": "b"}]
    assert 1000 not in pod_of(nodes)["securityContext"].values()
    assert render({"kafka": {"enabled": False}}, "shop", parent).keys() == {"ConfigMap/shop"}


def test_a_pipeline_may_use_digits_as_names_and_dots_in_settings():
    nodes = render({}, "1234-review", options=["--set=image.tag=1234567"])["StatefulSet/r1234-review-odradek"]

    assert pod_of(nodes)["containers"][0]["image"] == "odradek:1234567"
    assert settings_of({"config": {"num.partitions": 2}}, "--set=config.num.partitions=6")["num.partitions"] == "6"


@pytest.mark.parametrize(("before", "after"), [(1, {}), (3, {}), (1, {"replicas": 3, "initialReplicas": 1})])
def test_reused_values_of_the_previous_chart_keep_what_cannot_change(tmp_path, before, after):
    def fixed_parts(values, chart):
        nodes = render(values, chart=chart)["StatefulSet/odradek"]
        variables = {variable["name"]: variable for variable in pod_of(nodes)["containers"][0]["env"]}
        return nodes["spec"]["selector"], nodes["spec"]["volumeClaimTemplates"], variables["CLUSTER_ID"]

    unpack((PREVIOUS_FORMAT / "chart.tar.xz").read_bytes(), tmp_path)
    shutil.copytree(CHART, tmp_path / "new")
    shutil.copy(tmp_path / "chart/values.yaml", tmp_path / "new")  # `--reuse-values` also keeps the old defaults.
    values = {"replicas": before, "topics": [{"name": "orders"}]}

    assert fixed_parts(values, tmp_path / "chart") == fixed_parts(values | after, tmp_path / "new")


def test_azures_workload_identity_needs_the_account_and_gets_its_label():
    values = {
        "bucket": {"url": "az://streams"},
        "serviceAccount": {"annotations": {"azure.workload.identity/client-id": "1"}},
    }
    with pytest.raises(CommandFailed, match="storage account"):
        render(values)

    values["config"] = {"remote.storage.key.id": "account"}
    check_store(settings_of(values))
    for chosen, label in ((values, "true"), ({}, None)):
        labels = render(chosen)["StatefulSet/odradek"]["spec"]["template"]["metadata"]["labels"]
        assert labels.get("azure.workload.identity/use") == label


def test_settings_arrive_unchanged():
    text = "$(POD_NAME) $$ 'a' \"b\" {{ c }}\nü"
    settings = settings_of({"config": {"large": 604800000000, "ratio": 0.5, "off": False, "zero": 0, "text": text}})

    assert (
        settings.items() >= {"large": "604800000000", "ratio": "0.5", "off": "false", "zero": "0", "text": text}.items()
    )


def test_text_stays_text_in_the_script_of_the_job(tmp_path):
    text = "'; exit 7; $(exit 7) `exit 7` $$ \\\n  ü"
    objects = render({"topics": [{"name": "-x", "config": {"name": text}}]})
    (job,) = (item for item in objects.values() if item["kind"] == "Job")
    script = expand(pod_of(job)["containers"][0]["command"][2], {})

    applied = output_of("bash", "-c", 'odradek() { cat "$2"; }\n' + script.replace("/tmp/", f"{tmp_path}/"))

    assert json.loads(applied) == {"create": "-x", "configs": {"name": text}}
    assert applied.strip() == objects["ConfigMap/odradek-declared"]["data"]["cluster.jsonl"]


def job_of(values):
    (job,) = (item for item in render(values).values() if item["kind"] == "Job")
    return job


@pytest.mark.parametrize(
    ("setup", "options"),
    [
        ({}, "--allow-if-changed --execute"),
        ({"allowDataRemoval": False}, "--remember --execute"),
    ],
)
def test_the_job_removes_data_only_for_a_changed_value(tmp_path, setup, options):
    script = expand(pod_of(job_of({"topics": [{"name": "a"}], "setup": setup}))["containers"][0]["command"][2], {})
    stand_in = 'odradek() { echo "${@:3}"; }\n'

    assert output_of("bash", "-c", stand_in + script.replace("/tmp/", f"{tmp_path}/")).strip() == options


def test_a_file_for_apply_declares_the_same_as_values(tmp_path):
    def declared_by(text):
        (tmp_path / "file").write_text(text)
        declared = read_declared([str(tmp_path / "file")], {})
        users = {name: user._replace(origin="", password=None) for name, user in declared.users.items()}
        tables = (declared.topics, declared.settings, declared.quotas)
        values = [{key: entry[1:] for key, entry in table.items()} for table in tables]
        return values, users, declared.acls.keys(), declared.scope

    text = SHOP_SCOPE + PRODUCTION + "client_metrics: [{name: shop, config: {interval.ms: 10s}}]\n"
    text += "teams: [{name: pay, password: {env: PAY}, members: [alice], quota: {producer_byte_rate: 1MiB}}]\n"
    objects = render(yaml.safe_load(text) | {"sasl": {"existingSecret": "users", "acls": True}})
    lines = objects["ConfigMap/odradek-declared"]["data"]["cluster.jsonl"]

    assert declared_by(lines) == declared_by(text)
    assert "/etc/odradek/sasl/shop-app" in lines
    assert "/etc/odradek/sasl/pay" in lines


def test_all_objects_get_the_common_labels_and_only_the_job_its_own_annotations():
    setup = {"annotations": {"a": "job"}, "podAnnotations": {"b": "own"}, "podLabels": {"inject": "false"}}
    values = {"commonLabels": {"team": "shop"}, "podAnnotations": {"b": "all"}, "setup": setup}
    values |= {"topics": [{"name": "a"}], "alerts": {"enabled": True, "labels": {"team": "shop", "release": "p"}}}
    objects = render(values)
    job = job_of(values)
    nodes = objects["StatefulSet/odradek"]["spec"]

    assert {item["metadata"]["labels"].get("team") for item in objects.values()} == {"shop"}
    assert objects["PrometheusRule/odradek"]["metadata"]["labels"]["release"] == "p"
    assert job["metadata"]["annotations"] == {"a": "job"}
    assert job["spec"]["template"]["metadata"]["annotations"] == {"b": "own"}
    assert job["spec"]["template"]["metadata"]["labels"].items() >= {"team": "shop", "inject": "false"}.items()
    assert nodes["template"]["metadata"]["annotations"] == {"b": "all"}
    assert "team" not in nodes["selector"]["matchLabels"]


def test_a_new_topic_or_user_restarts_no_node():
    before = render({"sasl": {"existingSecret": "users"}})
    after = render({"sasl": {"existingSecret": "users", "users": [{"name": "shop"}]}, "topics": [{"name": "orders"}]})

    assert before["StatefulSet/odradek"] == after["StatefulSet/odradek"]


def web_scripts(values):
    """Return the scripts of the registry and the console, without the functions that all pods share."""
    objects = render(values)
    pods = [pod_of(objects[f"Deployment/odradek-{server}"]) for server in ("registry", "console")]
    return [pod["containers"][0]["command"][2].partition("serve() {")[2] for pod in pods]


@pytest.mark.parametrize("with_users", [(), ("registry",), ("console",), ("registry", "console")])
def test_visitors_are_users_of_the_cluster_unless_a_server_lists_its_own(with_users):
    servers = {name: {"enabled": True, "users": ["shop"] * (name in with_users)} for name in ("registry", "console")}
    registry, console = web_scripts(SASL | {"tls": {"existingSecret": "tls"}} | servers)

    assert ("--users" in registry, "--users" in console) == ("registry" in with_users, "console" in with_users)
    assert ("login_in_url" in console) == bool(with_users)
    assert "--plain-http" not in registry + console


def test_a_value_says_that_a_proxy_protects_the_passwords():
    server = {"enabled": True, "plainHttp": True}

    assert all("--plain-http" in script for script in web_scripts(SASL | {"registry": server, "console": server}))


def test_the_admin_stays_a_super_user():
    values = {"sasl": {"existingSecret": "users", "acls": True}, "config": {"super.users": "User:next"}}

    assert settings_of(values)["super.users"] == "User:admin;User:next"


def test_long_names_fit_and_differ():
    first, second = (render({"topics": [{"name": "orders"}]}, "a" * 52 + end) for end in "bc")

    assert max(len(item["metadata"]["name"]) for item in first.values()) <= 63
    assert first.keys().isdisjoint(second)


def test_every_alert_is_limited_to_its_cluster():
    groups = render({"alerts": {"enabled": True}})["PrometheusRule/odradek"]["spec"]["groups"]
    expressions = [rule["expr"] for group in groups for rule in group["rules"]]

    assert len(expressions) == (ROOT / "io/deploy/alerts.yml").read_text("utf-8").count("- alert:")
    assert [text for text in expressions if '{cluster="default/odradek", ' not in text] == []


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"replicas": 2}, "must be one of 1, 3"),
        ({"replicaCount": 3}, "replicaCount"),
        ({"tls": {"enabled": True}}, "'enabled' not allowed"),
        ({"topics": [{"name": "a b"}]}, "does not match"),
        ({"topics": [{"name": "a", "replicas": 3}]}, "cannot have 3 replicas"),
        ({"topics": [{"name": "a"}, {"name": "a", "partitions": 2}]}, "lists a twice"),
        ({"acls": [{"deny": "User:a", "operations": ["Read"], "topic": "a"}]}, "without sasl.acls"),
        ({"acls": [{"deny": "User:a", "operations": ["Read"], "topic": "a-*"}]}, "does not match"),
        ({"commonLabels": {"app.kubernetes.io/name": "a"}}, "sets app.kubernetes.io/name itself"),
        ({"replicas": 3, "persistence": {"enabled": False}}, "need persistence"),
        ({"external": {"enabled": True}}, "external.hosts has 0 names"),
        ({"external": NODE_PORTS}, "require a login"),
        ({"external": NODE_PORTS, "tls": {"existingSecret": "tls"}}, "require a login"),
        ({"external": NODE_PORTS, "config": {"ssl.client.auth": "required"}}, "require a login"),
        ({"sasl": {"users": [{"name": "shop"}]}}, "need sasl.existingSecret"),
        ({"sasl": {"existingSecret": "users", "users": [{"name": "shop", "produce": ["a"]}]}}, "without sasl.acls"),
        (SASL | {"teams": [{"name": "shop"}]}, "without sasl.acls"),
        (SASL | {"registry": {"enabled": True}}, "registry.plainHttp=true"),
        (SASL | {"console": {"enabled": True}}, "console.plainHttp=true"),
        ({"bucket": {"region": "eu-west-1"}}, "needs bucket.url"),
        ({"config": {"log.dirs": "/tmp"}}, "sets log.dirs itself"),
        ({"config": {"log.retention.ms": 2**63 - 1}}, "put it in quotes"),
    ],
)
def test_wrong_values_are_refused(values, message):
    with pytest.raises(CommandFailed, match=message):
        render(values)
