"""This module runs etcd, Kubernetes' API server and its controller manager, in the network of `containers.py`."""

import json
import secrets
import ssl
import subprocess
import urllib.request

from tests.shipping.containers import END_WITH_PARENT, Network
from tests.shipping.programs import CommandFailed, output_of, program
from tests.support.pki import Authority
from tests.support.waiting import wait_until

SERVER = "https://127.0.0.1:6443"
ETCD = "http://127.0.0.1:2379"
CONTROLLERS = "statefulset,deployment,replicaset,job,disruption,serviceaccount,garbagecollector"
WAIT_S = 400
POD_WAIT = {"pause_s": 0.25, "ignoring": (OSError, CommandFailed), "bound_s": WAIT_S}
"""The options of `wait_until` for containers, which start slowly.  Until then, requests and commands fail."""


class ControlPlane:
    """A running control plane, which ends with its network."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self._token = secrets.token_hex()
        home = network.home
        authority = Authority(home)
        key_pair = authority.issue("server")
        self._tls = ssl.create_default_context(cafile=authority.file)
        (home / "tokens.csv").write_text(f"{self._token},tests,1,system:masters\n")
        self._write_kubeconfig(authority.file)
        self._start("etcd", f"--listen-client-urls={ETCD}", f"--advertise-client-urls={ETCD}")
        self._start(
            "kube-apiserver",
            *(f"--etcd-servers={ETCD}", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1"),
            *("--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24"),
            *(f"--tls-cert-file={key_pair}", f"--tls-private-key-file={key_pair}", "--token-auth-file=tokens.csv"),
            *(f"--service-account-key-file={key_pair}", f"--service-account-signing-key-file={key_pair}"),
            f"--service-account-issuer={SERVER}",
        )
        wait_until(
            lambda: self.request("GET", "/api/v1/namespaces/default/services/kubernetes"), "the API server", **POD_WAIT
        )
        self._start(
            "kube-controller-manager",
            *("--kubeconfig=kubeconfig", f"--controllers={CONTROLLERS}", "--leader-elect=false", "--secure-port=0"),
        )

    def _write_kubeconfig(self, authority_file: str) -> None:
        kubeconfig = {
            "clusters": [{"name": "tests", "cluster": {"server": SERVER, "certificate-authority": authority_file}}],
            "users": [{"name": "tests", "user": {"token": self._token}}],
            "contexts": [{"name": "tests", "context": {"cluster": "tests", "user": "tests"}}],
            "current-context": "tests",
        }
        (self.network.home / "kubeconfig").write_text(json.dumps(kubeconfig))

    def _start(self, name: str, *options: str) -> None:
        home = self.network.home
        with open(home / f"{name}.log", "w") as log:
            process = subprocess.Popen([*END_WITH_PARENT, program(name), *options], cwd=home, stdout=log, stderr=log)
        self.network.stack.callback(process.wait, 60)
        self.network.stack.callback(process.kill)

    def request(self, method: str, path: str, body: dict | None = None) -> dict:
        """Send a request to the API server.  Raises `HTTPError`."""
        content_type = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": content_type}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(SERVER + path, data, headers, method=method)
        with urllib.request.urlopen(request, timeout=60, context=self._tls) as response:
            return json.load(response)

    def run(self, name: str, *arguments, stdin: str = "") -> str:
        """Run helm or kubectl.  They know of no other cluster."""
        home = self.network.home
        return output_of(program(name), *arguments, input=stdin, env={"HOME": home, "KUBECONFIG": home / "kubeconfig"})
