"""This script starts `odradek dev` in the background, waits until it is ready, and exports its addresses to the later
steps of a GitHub job.  Its argument is a directory for the output.  The action's inputs are in INPUT_* variables."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

from odradek.io.cli.start.run import BROKER_VARIABLES, REGISTRY_VARIABLES

START_S = 180


def start(home: Path) -> subprocess.Popen[bytes]:
    """Start the servers.  They get none of the step's pipes, because the runner waits until those are closed."""
    command = [sys.executable, "-P", "-m", "odradek.io.main", "dev", "--ready-json", "--console-port=0"]
    for option in ("nodes", "port", "registry-port", "init", "config"):
        lines = os.environ.get(f"INPUT_{option.upper().replace('-', '_')}", "").splitlines()
        command += [f"--{option}={line}" for line in map(str.strip, lines) if line and not line.startswith("#")]
    if topics := os.environ.get("INPUT_TOPICS", "").replace(",", " ").split():
        os.environ["KAFKA_CREATE_TOPICS"] = ",".join(topics)
    with open(home / "ready.json", "wb") as ready, open(home / "errors.log", "wb") as errors:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=ready, stderr=errors, start_new_session=True)


def wait_until_ready(process: subprocess.Popen[bytes], home: Path) -> dict[str, str]:
    """Return the fields of the ready line, or end the step with the servers' error message."""
    deadline = time.monotonic() + START_S
    while process.poll() is None and time.monotonic() < deadline:
        line, line_end, _ = (home / "ready.json").read_text("utf-8").partition("\n")
        if line_end:
            return dict(json.loads(line))
        time.sleep(0.05)
    process.terminate()
    reason = (home / "errors.log").read_text("utf-8", "replace").strip() or f"it was not ready after {START_S} s"
    sys.exit("::error title=Odradek did not start::" + reason.replace("%", "%25").replace("\n", "%0A"))


def export(file_variable: str, values: dict[str, str]) -> None:
    with open(os.environ[file_variable], "a", encoding="utf-8") as file:
        file.writelines(f"{name}={value}\n" for name, value in values.items())


def main(home: Path) -> None:
    ready = wait_until_ready(start(home), home)
    brokers = ready["bootstrap_servers"]
    registry = ready["schema_registry_url"]
    export("GITHUB_ENV", dict.fromkeys(BROKER_VARIABLES, brokers) | dict.fromkeys(REGISTRY_VARIABLES, registry))
    export("GITHUB_OUTPUT", {"bootstrap-servers": brokers, "schema-registry-url": registry, "pid": ready["pid"]})
    export("GITHUB_OUTPUT", {"log-file": str(home / "errors.log")})
    print((home / "errors.log").read_text("utf-8", "replace"), end="")
    print(f"Odradek {ready['version']} is ready at {brokers}, with a schema registry at {registry}.")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
