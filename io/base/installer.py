"""This module words the command that adds an optional extra, such as `sql`, to this installation of Odradek.

The command depends on the tool that made the installation. `pip install` does not reach the environments of pipx,
`uv tool` and `uvx`. These tools also build their environment anew, so their command has to repeat the extras that are
installed already, and the checkout, wheel or git URL that Odradek came from.

A command looks for Odradek in a package index only if this installation came from one. Otherwise pip gets the packages
of the extra, so Odradek is not built again either.
"""

import json
import re
import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from odradek.io.base.paths import exists

if TYPE_CHECKING:
    from importlib.metadata import Distribution

REQUIREMENT_OF_EXTRA = re.compile(
    r"""(?P<requirement>(?P<package>[\w.-]+)(?:\[(?P<extras>.*?)\])?[^;]*);.*\bextra == ["'](?P<extra>[\w-]+)["']"""
)
"""This pattern matches a `Requires-Dist` line of the package's metadata, such as `duckdb>=2; extra == "sql"`."""

BYTECODE = "--compile-bytecode"
"""Unlike pip, uv leaves no bytecode without this option. Where Python may not write any, each start would compile."""


def install_command(extra: str) -> str:
    """Return the shell command that adds `extra` to the environment in which this process runs."""
    odradek = _distribution("odradek")
    if odradek is None:  # It runs from a checkout.
        return f"pip install '.[{extra}]'"

    installer = (odradek.read_text("INSTALLER") or "").strip()  # The `egg-info` of a checkout has none.
    is_from_index = bool(installer) and odradek.read_text("direct_url.json") is None
    requirements = [f"odradek[{extra}]"] if is_from_index else _requirements_of(odradek, extra)
    environment = Path(sys.prefix)
    if exists(environment / "pipx_metadata.json"):
        return f"pipx install --force {_whole_requirement(odradek, extra)}"
    if exists(environment / "uv-receipt.toml"):
        return f"uv tool install {BYTECODE} {_whole_requirement(odradek, extra)}"
    if installer != "uv":
        return f"pip install {shlex.join(requirements)}"
    if environment.resolve().parent.name.startswith("archive-v"):  # uvx keeps its environments there, in uv's cache.
        return f"uvx {BYTECODE} --from {_whole_requirement(odradek, extra)} odradek"
    return f"uv pip install {BYTECODE} {shlex.join(requirements)}"


def requirements_of(extra: str) -> list[str]:
    """Return the requirements of an extra, or none if Odradek runs from a checkout that is not installed."""
    odradek = _distribution("odradek")
    return [] if odradek is None else _requirements_of(odradek, extra)


def _whole_requirement(odradek: Distribution, extra: str) -> str:
    """Return a requirement, quoted for a shell, that installs Odradek as it is now, and `extra` too."""
    extras = ",".join(sorted({extra, *_installed_extras(odradek)}))
    origin = json.loads(odradek.read_text("direct_url.json") or "{}")  # PEP 610. An install from an index has none.
    if "vcs_info" in origin:
        source = f" @ {origin['vcs_info']['vcs']}+{origin['url']}@{origin['vcs_info']['commit_id']}"
    elif "url" in origin:
        source = f" @ {origin['url']}"
    else:
        source = f"=={odradek.version}"
    return shlex.quote(f"odradek[{extras}]{source}")


def _requirements_of(odradek: Distribution, extra: str) -> list[str]:
    """Return the requirements of an extra, with those of the other extras that it includes."""
    requirements = []
    for match in _optional_requirements(odradek):
        if match["extra"] != extra:
            continue
        if match["package"] == "odradek":
            for included in match["extras"].split(","):
                requirements += _requirements_of(odradek, included)
        else:
            requirements.append(match["requirement"].strip())
    return list(dict.fromkeys(requirements))


def _optional_requirements(odradek: Distribution) -> list[re.Match[str]]:
    return [match for line in odradek.requires or () if (match := REQUIREMENT_OF_EXTRA.match(line))]


def _installed_extras(odradek: Distribution) -> set[str]:
    """Return the extras whose packages are all installed. One that only names other extras does not count."""
    requirements = [match for match in _optional_requirements(odradek) if match["package"] != "odradek"]
    incomplete = {match["extra"] for match in requirements if _distribution(match["package"]) is None}
    return {match["extra"] for match in requirements} - incomplete


def _distribution(package: str) -> Distribution | None:
    from importlib.metadata import distributions  # noqa: PLC0415 - The import is slow, and only an error needs it.

    return next(iter(distributions(name=package)), None)
