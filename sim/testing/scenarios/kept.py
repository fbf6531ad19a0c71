"""A kept run is a run that failed once. It is stored in a file beside the test, and runs first from then on.

Invariant: the file contains the faults themselves, so it does not depend on how a later release draws them from a seed.
"""

import json
import platform
import re
from contextlib import suppress
from importlib import metadata
from pathlib import Path
from typing import Final

from odradek.core.types import VERSION
from odradek.sim.testing.scenarios.runs import Run
from odradek.sim.testing.services.faults import KINDS, Fault
from odradek.sim.testing.traced.processors import processor

FOLDER: Final = "kafka-runs"
LIBRARIES: Final = ("aiokafka", "kafka-python", "faststream", "confluent-kafka")


def stem_of(test: str) -> str:
    """The name of a test as a part of a file's name."""
    return re.sub(r"[^\w.=]+", "_", test).strip("_")[:150]


def versions() -> dict[str, str]:
    """Return the versions of Python, Odradek and the installed `LIBRARIES`. A stored run may take different steps if
    one of them changes."""
    installed = {"python": platform.python_version(), "odradek": VERSION}
    for name in LIBRARIES:
        with suppress(metadata.PackageNotFoundError):
            installed[name] = metadata.version(name)
    return installed


def keep(folder: Path, stem: str, run: Run, emulates_kafka: bool = False) -> Path:
    """Store the seed and the faults of a failed run in a file in `folder`, so that later tests run it first, and return
    the path."""
    folder.mkdir(exist_ok=True)
    path = folder / f"{stem}-{run.seed}.json"
    kept_with = versions() | ({"processor": run.traced_on} if run.traced_on else {})
    content = {"seed": run.seed, "faults": [fault._asdict() for fault in run.faults], "versions": kept_with}
    if emulates_kafka:
        content["emulates_kafka"] = True
    if run.records_max is not None:
        content["records_max"] = run.records_max
    path.write_text(json.dumps(content, indent=1) + "\n", "utf-8")
    return path


def kept_runs(folder: Path, stem: str) -> tuple[list[Run], list[str]]:
    """Return the kept runs of a test, and a warning for each that was recorded with other versions, or traced on
    another processor. Raises ValueError."""
    runs, warnings = [], []
    present = versions() | {"processor": processor.NAME}
    for path in sorted(folder.glob(f"{stem}-*.json")):
        try:
            content = json.loads(path.read_bytes())
            faults = tuple(Fault(**fault) for fault in content["faults"])
            for fault in faults:
                if fault.kind not in KINDS or not all(
                    type(n) is int for n in fault if n not in (fault.kind, fault.trigger)
                ):
                    raise ValueError(f"{fault} is not valid")
            records_max = content.get("records_max")
            if records_max is not None and not (type(records_max) is int and records_max > 0):
                raise ValueError(f"records_max is a number from 1 on, not {records_max!r}")
            emulates_kafka = content.get("emulates_kafka", False)
            if type(emulates_kafka) is not bool:
                raise ValueError(f"emulates_kafka is true or false, not {emulates_kafka!r}")
            runs.append(Run(int(content["seed"]), faults, records_max=records_max, emulates_kafka=emulates_kafka))
            others = [f"{name} {was}" for name, was in content["versions"].items() if present.get(name) != was]
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            raise ValueError(f"{path} is not a kept run ({error!r}): mend it or remove it") from None
        if others:
            warnings.append(f"{path.name} was kept with {', '.join(others)}: it has the same faults, maybe not the run")
    return runs, warnings
