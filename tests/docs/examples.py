"""This module runs the code blocks of a page of the manual, from the page itself.

What a page needs and must achieve is in its scenario (`scenarios/`).
Invariant: every block of `README.md` and `docs/` runs, or has its reason in `NOT_RUN` or `WITH_OWN_TESTS`.

| block | what happens |
|---|---|
| `sh` | runs in the page's shell, after the blocks above it; a command that fails fails the test |
| `console` | each `$ command` runs, and must print the lines below it, as `output.py` explains |
| `python` | runs as a program, or with pytest if it defines a test |
| any language with `file=NAME` | is saved under that name, for later blocks or the scenario |
| `text`, `mermaid` | is no example |

A command that serves until ^C goes on in the background as soon as it is ready (`session.bash`).
"""

import json
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from odradek.io.testing import SERVE, Cluster
from tests.docs import output
from tests.docs.markdown import ROOT, Block, blocks
from tests.docs.session import Session
from tests.support.small_disk import on_a_small_disk
from tests.support.waiting import wait_until

PAUSE_S = 0.7
"""The pause before a command is repeated. Without it, the starts of Python would occupy a core."""

INSTALLS = "needs a package index; .ci/run installs the package in the same way"
AS_PRINTED = "needs a package index; tests/shipping/test_readme.py runs it as printed"
COMPILES = "compiles for minutes; .ci/release does it, and tests the build"
BUCKET = "a session runs no URL but those of local servers; tests/io/tools/test_from_bucket.py has these commands"
CLUSTER = "needs a Kubernetes cluster; tests/shipping installs the chart, and renders the values of this page"
OWN_SERVICE = "starts the reader's service; tests/sim/testing/languages runs the examples of this page"
OWN_SYSTEM = "takes minutes; tests/long/systems and tests/long/samples run the files of this page"
LIBRARIES = "needs a project; tests/libraries runs these commands, and the files of this page"
NOT_RUN = {
    ("README.md", "python3 -m venv .venv && . .venv/bin/activate && pip install '.[quicktest]'"): AS_PRINTED,
    ("README.md", ". .venv/bin/activate && pip install"): INSTALLS,
    ("docs/using/failing-seed.md", "pip install -e"): INSTALLS,
    ("docs/using/getting-started.md", "python3 -m venv"): INSTALLS,
    ("docs/using/simulation.md", "sim service --topic orders --records samples.jsonl -- "): OWN_SERVICE,
    ("docs/using/simulation.md", "sim service system.yaml"): OWN_SYSTEM,
    ("docs/using/simulation.md", "services:\n  orders:"): OWN_SYSTEM,
    ("docs/reference/sim-service.md", "inputs:"): "is part of a file; tests/sim/testing/systems reads it",
    ("docs/reference/sim-service.md", "echo '{"): "starts the reader's relay; tests/sim/testing/verdict has one",
    ("docs/using/simulation.md", "docker build"): "needs Docker; tests/shipping builds and runs this image",
    ("docs/using/iceberg.md", "export PYICEBERG"): "has URLs of files; the scenario configures such a catalog",
    ("docs/operating/sizing.md", "odradek compile  "): COMPILES,
    ("docs/operating/containers.md", "docker build"): "needs Docker",
    ("docs/using/migrating-tests.md", "commit="): "needs a package index; tests/long/recipes runs it",
    ("docs/using/migrating-tests.md", "mkdir -p src/test/java/odradek"): LIBRARIES,
    ("docs/using/migrating-tests.md", "mkdir -p src/test/java "): LIBRARIES,
    ("docs/using/migrating-tests.md", "mkdir -p internal"): LIBRARIES,
    ("docs/using/migrating-tests.md", "mkdir -p third_party"): LIBRARIES,
    ("docs/operating/kubernetes.md", "docker build"): CLUSTER,
    ("docs/operating/kubernetes.md", "kubectl create"): CLUSTER,
    ("docs/operating/kubernetes.md", "for node"): CLUSTER,
    ("docs/operating/kubernetes.md", "bucket:"): CLUSTER,
    ("docs/operating/kubernetes.md", "kubectl exec"): CLUSTER,
    ("docs/operating/kubernetes.md", "apiVersion:"): CLUSTER,
    ("docs/operating/tiered-storage.md", "odradek serve --config"): BUCKET,
    ("docs/operating/tiered-storage.md", "odradek serve --listen"): BUCKET,
    ("docs/operating/tiered-storage.md", "$ odradek restore --from-bucket file://$PWD/bucket --verify"): BUCKET,
    ("docs/operating/tiered-storage.md", "$ odradek restore --from-bucket file://$PWD/bucket -b"): BUCKET,
    ("docs/operating/single-node.md", "python3 -m venv"): "needs root and systemd",
}
"""Reasons, by the page and the beginning of the block."""

WITH_OWN_TESTS = {
    "docs/using/troubleshooting.md": "each block needs a fault of its own; tests/docs/troubleshooting runs them all",
}
"""The pages whose blocks other tests run, with the reasons."""


def examples(name: str, root: Path = ROOT) -> list[Block]:
    """The blocks of a page that must run."""
    if name in WITH_OWN_TESTS:
        return []
    excused = tuple(beginning for page, beginning in NOT_RUN if page == name)
    found = blocks((root / name).read_text("utf-8"))
    runnable = [block for block in found if block.file or block.language not in ("text", "mermaid")]
    return [block for block in runnable if not block.text.startswith(excused)]


class Page:
    """A page and its reader.  All methods that run something return what it printed."""

    def __init__(self, name: str, stack: ExitStack, root: Path = ROOT) -> None:
        self.name = name
        self.left = examples(name, root)
        self.session = Session(stack)
        self.varying: list[str] = []
        """Patterns of further values that differ between two runs of this page. Its scenario adds them."""
        self._stack = stack
        self._path = root / name
        self._written = {block.line: block.text for block in self.left}
        """The text of each block before any `replace`, by its line."""
        self._replaced: list[tuple[str, str]] = []

    def run(self, heading: str | None = None) -> str:
        """Run the remaining blocks, or those under a heading."""
        chosen = [block for block in self.left if heading in (None, block.heading)]
        assert chosen or heading is None, f"{self.name} has no further block under {heading!r}"
        return "".join([self._perform(block) for block in chosen])

    def step(self, heading: str | None = None) -> str:
        """Run the next block, or the next one under a heading."""
        return self._perform(next(block for block in self.left if heading in (None, block.heading)))

    def lines(self, *beginnings: str) -> str:
        """Run single commands of the page in another order than the page's, as a tired reader would: for each
        beginning, the first remaining line that has it.  A command may be refused, and its block remains."""
        printed = ""
        for beginning in beginnings:
            lines = (line.removeprefix("$ ") for block in self.left for line in block.text.splitlines())
            line = next(line for line in lines if line.startswith(beginning))
            printed += self.shell(f"{{ {line}\n}} || echo refused")
        return printed

    def replace(self, old: str, new: str) -> None:
        """Change the remaining blocks where a reader would put in a value of their own."""
        assert any(old in block.text for block in self.left), f"{self.name} has no further block with {old!r}"
        self._replaced.append((old, new))
        self.left = [block._replace(text=block.text.replace(old, new)) for block in self.left]

    def shell(self, commands: str) -> str:
        """Run commands of the scenario in the page's shell."""
        return self.session.run(commands)

    def wait_for(self, text: str, command: str) -> None:
        """Repeat a command, whatever its exit code, until it prints the text."""
        wait_until(lambda: text in self.shell(f"{command} || true"), f"`{command}` to print {text!r}", PAUSE_S)

    def advice(self, finding: str, broker: str = "localhost:9092") -> list[str]:
        """Wait for a finding of `odradek cluster health`, and return the commands that it recommends, as printed.
        They are made to run in a shell that does not know the cluster."""
        found: list[list[str]] = []

        def is_reported() -> bool:
            printed = self.shell(f"ODRADEK_BROKERS= odradek cluster health -b {broker} -o json 2>/dev/null || true")
            findings = json.loads(printed.splitlines()[-1])["findings"] if printed else []
            found.extend(row["commands"] for row in findings if row["finding"] == finding)
            return bool(found)

        wait_until(is_reported, f"health to report {finding}", PAUSE_S)
        return [f"ODRADEK_BROKERS= {command}" for command in found[0]]

    def serve(self, options: str = "") -> None:
        """Start a broker at `localhost:9092`, with its data in `odradek-data`."""
        self.shell(f"odradek serve --override offsets.topic.num.partitions=2 {options}")

    def cluster(
        self,
        nodes: int = 3,
        config: dict[str, str] | None = None,
        small_disks: bool = False,
        command: Sequence[str] = SERVE,
    ) -> Cluster:
        """Start nodes at `localhost:9092`, `:9093`, …, which the scenario can kill, damage and restart."""
        cluster = Cluster(nodes, config=config, command=command, base_port=9092 + self.session.shift)
        for node in cluster.nodes if small_disks else ():
            on_a_small_disk(node)
        return self._stack.enter_context(cluster)

    def stop_servers(self) -> None:
        """End the commands that serve until ^C; each must exit with 0."""
        self.shell("stop_servers")

    def _perform(self, block: Block) -> str:
        self.left.remove(block)
        if block.file or block.language == "python":
            name = block.file or f"example_{block.line}.py"
            (self.session.directory / name).write_text(self.session.checked(block.text), "utf-8")
            runner = "pytest -q" if "def test_" in block.text else "python"
            return "" if block.file else self.shell(f"{runner} {name}")
        if block.language == "console":
            return self._compared(block)
        assert block.language == "sh", f"{self.name}:{block.line}: name its file (file=NAME), or mark it as text"
        return self.shell(block.text)

    def _compared(self, block: Block) -> str:
        """Run the commands of a `console` block, and compare their output with the page's, or renew that."""
        all_printed = ""
        outputs = []
        for command, shown in output.transcript(block.text):
            printed = self.shell(command)
            all_printed += printed
            outputs.append(self.session.as_in_docs(printed, block.text))
            assert output.is_renewing() or output.matches(shown, outputs[-1], self.varying), (
                f"`{command}` printed\n{outputs[-1]}\n{self.name} shows\n{shown}\n"
                f"If the new output is right, run `python -m tests.docs --output {self.name}`."
            )
        if output.is_renewing():
            written = self._written[block.line]
            for old, new in self._replaced:
                if new and old in written:
                    outputs = [text.replace(new, old) for text in outputs]
            output.write_output(self._path, written, outputs)
        return all_printed
