"""This module checks a configuration with TLC, which needs Java and is the only checker of liveness here.

Invariant: a run succeeds only if TLC reports no error, or the violation that the configuration expects.
"""

import os
import re
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from odradek.specs.checker.config import Config, read_config
from odradek.specs.tla.syntax import SpecError

NAMED_VIOLATION: Final = re.compile(r"Error: (?:Invariant|Action property|Temporal property) (\w+) (?:is|was) violated")
UNNAMED_VIOLATION: Final = re.compile(r"Error: (?:Temporal properties|Action property) .*violated")
VERDICT_PREFIXES: Final = ("Error:", "Model checking completed")


def check(jar: Path, module: Path, config: Path, report: Callable[[str], None]) -> str | None:
    """Run TLC, and pass each line of its output to `report`. Return the name of what is violated, or None."""
    configuration = read_config(config)
    with tempfile.TemporaryDirectory(prefix="odradek-tlc-") as directory:
        # TLC writes files beside the module, so it gets copies.
        for source in [module, *module.parent.glob("*.tla")]:
            Path(directory, source.name).write_bytes(source.read_bytes())
        # Older releases of TLC lack the keyword CHECK_DEADLOCK, and all have the option.
        text = re.sub(r"\bCHECK_DEADLOCK\s+(TRUE|FALSE)", "", config.read_text("utf-8"))
        Path(directory, f"{module.stem}.cfg").write_text(text, "utf-8")
        options = [] if configuration.deadlock else ["-deadlock"]
        java = ["java", "-XX:+UseParallelGC", "-cp", str(jar.resolve(strict=True))]
        command = [*java, "tlc2.TLC", "-workers", str(os.cpu_count() or 1), *options, module.name]
        verdicts = []
        with subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True, errors="replace") as process:
            assert process.stdout is not None
            for line in process.stdout:
                report(line.rstrip())
                if line.startswith(VERDICT_PREFIXES):
                    verdicts.append(line.rstrip())
    return violation_in(verdicts, configuration)


def violation_in(lines: Sequence[str], config: Config) -> str | None:
    """Return what TLC's output names as violated, or None. Raises SpecError if TLC has reached no verdict."""
    for line in lines:
        if named := NAMED_VIOLATION.match(line):
            return named[1]
        if UNNAMED_VIOLATION.match(line):
            return " or ".join(config.properties)
        if line.startswith("Error: Deadlock reached"):
            return "deadlock"
        if line.startswith("Error:"):
            raise SpecError("TLC", line)
    if not any(line.startswith("Model checking completed") for line in lines):
        raise SpecError("TLC", "it has ended without a verdict; see its output")
    return None
