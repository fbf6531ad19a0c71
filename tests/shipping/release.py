"""This module installs the chart into a namespace of a running control plane."""

import json
from pathlib import Path

from odradek.core.types import VERSION
from tests.shipping import images
from tests.shipping.control_plane import POD_WAIT, ControlPlane
from tests.shipping.kubelet import Kubelet
from tests.shipping.programs import CHART
from tests.support.waiting import wait_until


class Release:
    """The Helm release `odradek`, in a new namespace that enforces the pod security standard `restricted`."""

    def __init__(self, plane: ControlPlane, namespace: str, dns_lag_s: float = 0) -> None:
        self.plane = plane
        self.namespace = namespace
        self.domain = f"{namespace}.svc.cluster.local"
        self.images = {f"odradek:{VERSION}": images.present()}
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        plane.request("POST", "/api/v1/namespaces", {"metadata": {"name": namespace, "labels": labels}})
        wait_until(
            lambda: plane.request("GET", f"/api/v1/namespaces/{namespace}/serviceaccounts/default"),
            "controllers",
            **POD_WAIT,
        )
        self.kubelet = Kubelet(plane, namespace, self.images, dns_lag_s)

    def close(self) -> None:
        self.kubelet.close()

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return self.plane.run("kubectl", f"--namespace={self.namespace}", *arguments, stdin=stdin)

    def create_secret(self, name: str, data: dict[str, str]) -> None:
        secret = {"metadata": {"name": name}, "stringData": data}
        self.plane.request("POST", f"/api/v1/namespaces/{self.namespace}/secrets", secret)

    def change_secret(self, name: str, data: dict[str, str]) -> None:
        self.plane.request("PATCH", f"/api/v1/namespaces/{self.namespace}/secrets/{name}", {"stringData": data})

    def apply(self, values: dict, chart: Path = CHART) -> None:
        """Install or upgrade the release, and wait until all its pods are up to date and ready, or have finished."""
        options = (f"--namespace={self.namespace}", "--values=-")
        self.plane.run("helm", "upgrade", "--install", "odradek", chart, *options, stdin=json.dumps(values))
        wait_until(self.is_rolled_out, "the pods of the release", **POD_WAIT)

    def is_rolled_out(self) -> bool:
        self.kubelet.check()
        for workload in self.items("apps", "statefulsets") + self.items("apps", "deployments"):
            status = workload["status"]
            if status.get("observedGeneration") != workload["metadata"]["generation"]:
                return False
            if not status.get("updatedReplicas") == status.get("availableReplicas") == workload["spec"]["replicas"]:
                return False
        return all(job["status"].get("succeeded") for job in self.items("batch", "jobs"))

    def items(self, group: str, kind: str) -> list[dict]:
        return self.plane.request("GET", f"/apis/{group}/v1/namespaces/{self.namespace}/{kind}")["items"]

    def odradek(self, *arguments: str, stdin: str = "") -> str:
        """Do what `kubectl exec odradek-0 -- odradek …` does."""
        return self.kubelet.containers["odradek-0"].execute("odradek", *arguments, stdin=stdin)

    def evict(self, pod: str) -> None:
        """Request the eviction of a pod, as `kubectl drain` does."""
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        self.plane.request("POST", f"/api/v1/namespaces/{self.namespace}/pods/{pod}/eviction", eviction)
