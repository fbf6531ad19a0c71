"""This module is a stand-in for the scheduler, the kubelet and DNS, for the pods of one namespace.

It runs the container of each pod, probes it, and reports its status.  So Kubernetes' own controllers decide when a pod
is replaced.  A claim is a directory that outlives its pod, and the name of a service resolves to the service's pods.
Names lag, and the files of a secret or a ConfigMap follow their object, in each pod at another moment.

It is stricter than the kubelet: a container that ends by itself with an error is not restarted, but fails the test.
"""

import os
import re
import shutil
import socket
import time
import urllib.request
from base64 import b64decode
from collections.abc import Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from http.client import HTTPException
from pathlib import Path
from threading import Event

from tests.shipping.containers import HOST, Container
from tests.shipping.control_plane import ControlPlane
from tests.shipping.images import Image
from tests.shipping.lagging_dns import LaggingDns
from tests.shipping.programs import CommandFailed

INTERVAL_S = 0.4
PROBES = ("livenessProbe", "readinessProbe")


class Kubelet:
    """The stand-in runs in a thread until it is closed."""

    def __init__(self, plane: ControlPlane, namespace: str, images: Mapping[str, Image], dns_lag_s: float) -> None:
        self.containers: dict[str, Container] = {}
        """The container of each pod, by the pod's name."""
        self.events: list[tuple[str, str]] = []
        """The name of a pod with "ready", or with "exit CODE" after its deletion, in the order in which it happened."""
        self.lost_claims: set[str] = set()
        """The claims that are empty when their next pod starts."""
        self._dns = LaggingDns(dns_lag_s)
        self._startup_probes: dict[Container, Future[bool]] = {}
        """The latest startup probe of each container.  It runs in another thread, as a stale name delays it."""
        self._plane = plane
        self._namespace = namespace
        self._images = images
        self._path = f"/api/v1/namespaces/{namespace}"
        self._closing = Event()
        self._executor = ThreadPoolExecutor(4)
        self._loop: Future = self._executor.submit(self._run)

    def close(self) -> None:
        """End the thread, and with it the containers.  Their logs are printed for the report of a failed test."""
        self._closing.set()
        wait([self._loop])
        self._executor.shutdown()
        for name, container in self.containers.items():
            print(f"--- {name}\n{container.log()[-3000:]}")
        self.check()

    def check(self) -> None:
        """Fail if a container has failed, or the stand-in itself."""
        if self._loop.done() and (error := self._loop.exception()):
            raise AssertionError(f"the pods no longer run: {error}") from error

    def items(self, kind: str) -> list[dict]:
        return self._plane.request("GET", f"{self._path}/{kind}")["items"]

    def _run(self) -> None:
        rounds = 0
        while not self._closing.wait(INTERVAL_S):
            rounds += 1
            pods = self.items("pods")
            self._plane.network.publish(self._dns.visible(self._names(pods)))
            for pod in pods:
                if "deletionTimestamp" in pod["metadata"]:
                    self._delete(pod)
                elif "nodeName" not in pod["spec"]:
                    self._start(pod)
                else:
                    self._observe(pod)
                    if pod is pods[rounds % len(pods)]:
                        self._renew_volumes(pod)

    def _start(self, pod: dict) -> None:
        name = pod["metadata"]["name"]
        binding = {"metadata": {"name": name}, "target": {"name": "machine"}}
        self._plane.request("POST", f"{self._path}/pods/{name}/binding", binding)
        (spec,) = pod["spec"]["containers"]
        security = pod["spec"]["securityContext"]
        variables = self._variables(pod, spec)
        volumes = {volume["name"]: self._volume(pod, volume) for volume in pod["spec"]["volumes"]}
        self.containers[name] = Container(
            self._plane.network,
            self._images[spec["image"]],
            [expand(word, variables) for word in spec["command"] + spec.get("args", [])],
            variables=variables,
            volumes={mount["mountPath"]: volumes[mount["name"]] for mount in spec["volumeMounts"]},
            user=(security["runAsUser"], security["runAsGroup"]),
            read_only=spec["securityContext"]["readOnlyRootFilesystem"],
        )

    def _variables(self, pod: dict, spec: dict) -> dict[str, str]:
        fields = {"metadata.name": pod["metadata"]["name"], "status.hostIP": HOST}
        variables = {}
        for variable in spec["env"]:
            match variable:
                case {"valueFrom": {"fieldRef": {"fieldPath": field}}}:
                    value = fields[field]
                case {"valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}:
                    value = self._secret(secret)[key]
                case _:
                    value = expand(variable["value"], variables)
            variables[variable["name"]] = value
        return variables

    def _secret(self, name: str) -> dict[str, str]:
        data = self._plane.request("GET", f"{self._path}/secrets/{name}")["data"]
        return {key: b64decode(value).decode() for key, value in data.items()}

    def _volume(self, pod: dict, volume: dict) -> Path:
        claim = volume.get("persistentVolumeClaim", {}).get("claimName")
        directory = self._plane.network.home / self._namespace / (claim or pod["metadata"]["uid"]) / volume["name"]
        if claim in self.lost_claims:
            self.lost_claims.remove(claim)
            shutil.rmtree(directory)
        directory.mkdir(parents=True, exist_ok=True)
        os.chown(directory, 0, pod["spec"]["securityContext"]["fsGroup"])
        directory.chmod(0o2770)
        if claim:
            (directory / "lost+found").mkdir(0o700, exist_ok=True)
        if source := volume.get("secret"):
            secret = self._secret(source["secretName"])
            for item in source.get("items") or [{"key": key, "path": key} for key in secret]:
                _replace(directory / item["path"], secret[item["key"]])
        if source := volume.get("configMap"):
            for key, text in self._plane.request("GET", f"{self._path}/configmaps/{source['name']}")["data"].items():
                _replace(directory / key, text)
        return directory

    def _renew_volumes(self, pod: dict) -> None:
        for volume in pod["spec"]["volumes"]:
            if volume.keys() & {"secret", "configMap"}:
                self._volume(pod, volume)

    def _has_started(self, pod: dict, container: Container) -> bool:
        """Return whether the startup probe has succeeded, and otherwise try it again."""
        probe = pod["spec"]["containers"][0].get("startupProbe")
        attempt = self._startup_probes.get(container)
        if probe is None or (attempt and attempt.done() and attempt.result()):
            return True
        if attempt is None or attempt.done():
            self._startup_probes[container] = self._executor.submit(_succeeds, probe, pod, container)
        return False

    def _observe(self, pod: dict) -> None:
        name = pod["metadata"]["name"]
        container = self.containers[name]
        if (exit_code := container.process.poll()) is not None:
            assert (exit_code, pod["spec"]["restartPolicy"]) == (0, "Never"), f"{name} ended:\n{container.log()}"
            self._report(pod, container, "Succeeded", ready=False)
            return
        (spec,) = pod["spec"]["containers"]
        probes = [spec[probe] for probe in PROBES if probe in spec]
        ready = self._has_started(pod, container) and all(_succeeds(probe, pod, container) for probe in probes)
        if ready and not is_ready(pod):
            self.events.append((name, "ready"))
        self._report(pod, container, "Running", ready=ready)

    def _report(self, pod: dict, container: Container, phase: str, *, ready: bool) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": now}
        status = {"phase": phase, "podIP": container.address, "conditions": [condition]}
        if (pod["status"]["phase"], is_ready(pod)) != (phase, ready):
            self._plane.request("PATCH", f"{self._path}/pods/{pod['metadata']['name']}/status", {"status": status})

    def _delete(self, pod: dict) -> None:
        name = pod["metadata"]["name"]
        container = self.containers.pop(name, None)
        if container and pod["status"]["phase"] != "Succeeded":  # Kubernetes itself removes a pod that has ended.
            self.events.append((name, f"exit {container.stop(pod['spec']['terminationGracePeriodSeconds'])}"))
            self._plane.request("DELETE", f"{self._path}/pods/{name}", {"gracePeriodSeconds": 0})

    def _names(self, pods: list[dict]) -> list[tuple[str, str]]:
        """Return the addresses and names that the cluster's DNS would have."""
        names = []
        for service in self.items("services"):
            domain = f"{service['metadata']['name']}.{self._namespace}.svc.cluster.local"
            for pod in endpoints(service, pods):
                has_own_name = pod["spec"].get("subdomain") == service["metadata"]["name"]
                name = f"{pod['spec']['hostname']}.{domain}" if has_own_name else domain
                names.append((pod["status"]["podIP"], name))
        return names

    def open_node_ports(self) -> None:
        """Forward the port of each NodePort service to the pod that it selects now."""
        for service in self.items("services"):
            if service["spec"]["type"] == "NodePort":
                (port,) = service["spec"]["ports"]
                (pod,) = endpoints(service, self.items("pods"))
                target = pod["status"]["podIP"], port_number(pod, port["targetPort"])
                self._plane.network.forward(port["nodePort"], target)


def endpoints(service: dict, pods: list[dict]) -> list[dict]:
    """Return the pods to which a service leads."""
    spec = service["spec"]
    selected = [pod for pod in pods if spec["selector"].items() <= pod["metadata"]["labels"].items()]
    started = [pod for pod in selected if "podIP" in pod["status"]]
    return [pod for pod in started if spec.get("publishNotReadyAddresses") or is_ready(pod)]


def is_ready(pod: dict) -> bool:
    conditions = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True"


def port_number(pod: dict, name: str) -> int:
    return next(port["containerPort"] for port in pod["spec"]["containers"][0]["ports"] if port["name"] == name)


def expand(text: str, variables: Mapping[str, str]) -> str:
    """Replace $(NAME) by the variable's value, if there is one, and $$ by $, as Kubernetes does."""
    return re.sub(r"\$\$|\$\(([^)]+)\)", lambda match: variables.get(match[1], match[0]) if match[1] else "$", text)


def _replace(path: Path, text: str) -> None:
    """Give a file new content in one step, unless it has that content."""
    if not path.exists() or path.read_text() != text:
        path.with_name(".new").write_text(text)
        path.with_name(".new").replace(path)


def _succeeds(probe: dict, pod: dict, container: Container) -> bool:
    if "exec" in probe:
        try:
            container.execute("timeout", str(probe["timeoutSeconds"]), *probe["exec"]["command"])
        except CommandFailed:
            return False
        return True
    address = container.address
    action = probe.get("httpGet") or probe["tcpSocket"]
    port = port_number(pod, action["port"])
    try:
        if "httpGet" in probe:
            urllib.request.urlopen(f"http://{address}:{port}{action['path']}", timeout=probe["timeoutSeconds"]).close()
        else:
            socket.create_connection((address, port), probe["timeoutSeconds"]).close()
    except OSError, HTTPException:
        return False
    return True
