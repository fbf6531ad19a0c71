"""This module builds the images of the broker and of the simulator with buildah, and unpacks them into the cache.

The build needs no registry of images.  A Debian 12 from mmdebstrap takes the place of Debian's image, and a Python from
conda-forge in its /usr/local makes it Python's.  The variable IMAGE_ARGUMENTS replaces the build arguments:
`IMAGE_ARGUMENTS='ODRADEK_BUILD=full EXTRAS=all'` tests the larger image of a release.

    python -m tests.shipping.images     # fill the cache now
"""

import json
import os
import re
import shutil
import ssl
import sys
import tempfile
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

from tests.shipping.programs import ROOT, install_from_conda_forge, output_of, program
from tests.support.peers import cached, need, unavailable
from tests.support.releases import unpack

DOCKERFILE = ROOT / "io/deploy/Dockerfile"
ARGUMENTS = os.environ.get("IMAGE_ARGUMENTS", "ODRADEK_BUILD=kernel").split()
BASE_PACKAGES = Path(__file__).with_name("base_image.txt")
SIMULATOR_DOCKERFILE = ROOT / "sim/Dockerfile"
SIMULATOR_ARGUMENTS = ["PACKAGES=lua5.4", "PYTHON_PACKAGES=confluent-kafka==2.16.2 pymysql==1.2.4"]
"""Lua stands for the runtime that a team adds, because it is small."""
SIMULATOR_BASE_PACKAGES = Path(__file__).with_name("simulator_base_image.txt")
PYTHON_VERSION = re.search(r"BASE=python:(3\.\d+)", DOCKERFILE.read_text())[1]
PACKAGE = f"/opt/odradek/lib/python{PYTHON_VERSION}/site-packages/odradek"
PATH = "/usr/local/bin:/usr/sbin:/usr/bin"
CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt"
BUILD_S = 1800

type Bases = dict[str, list[Callable[[], Path]]]
"""For each build argument that names an image, the functions that return the directories of its layers."""


class Image(NamedTuple):
    """An unpacked image."""

    files: Path
    config: dict
    """The `config` of the OCI image: Cmd, Env, User and WorkingDir."""
    mounts: dict[str, Path]
    """Directories of this machine that replace those of the image, by their path in the image."""


@cache
def present() -> Image:
    """Return the broker's image of this checkout."""
    name = "-".join(["image", *ARGUMENTS]).replace(",", "-")
    bases = {"BASE": [partial(_debian, BASE_PACKAGES), _python]}
    return _image(name, DOCKERFILE, bases, ARGUMENTS, ("core", "io"))


@cache
def simulator() -> Image:
    """Return the simulator's image of this checkout."""
    assert f"PYTHON_IMAGE=python:{PYTHON_VERSION}-" in SIMULATOR_DOCKERFILE.read_text(), "the images' Pythons differ"
    bases = {"BASE": [partial(_debian, SIMULATOR_BASE_PACKAGES)], "PYTHON_IMAGE": [_python]}
    return _image("image-simulator", SIMULATOR_DOCKERFILE, bases, SIMULATOR_ARGUMENTS, ("core", "io", "sim"))


def _image(name: str, dockerfile: Path, bases: Bases, arguments: list[str], folders: tuple[str, ...]) -> Image:
    """Build an image, again after each change in `folders` or in the manual.  Skips the test if this machine cannot
    build and run it."""
    if sys.platform != "linux" or os.geteuid():
        unavailable("needs root on Linux, to build the image and to create namespaces")
    need("buildah", "mmdebstrap", "micromamba", "ip")
    sources = [path for folder in folders for path in sorted((ROOT / folder).rglob("*.py"))]
    inputs = [dockerfile, ROOT / "pyproject.toml", ROOT / "setup.py", *sources, *sorted(ROOT.glob("docs/**/*.md"))]
    home = cached(name, inputs, partial(_build, dockerfile, bases, arguments))
    return Image(home / "files", json.loads((home / "image.json").read_text())["OCIv1"]["config"], {})


def of_release(archive: Path, home: Path) -> Image:
    """Return the present image with the package of an earlier release, which is unpacked into `home`."""
    unpack(archive.read_bytes(), home)
    output_of(sys.executable, "-P", "-m", "compileall", "-q", home / "core", home / "io")
    home.chmod(0o755)
    return present()._replace(mounts={PACKAGE: home})


def _debian(base_packages: Path) -> Path:
    return cached("debian", [base_packages], partial(_bootstrap, base_packages)) / "files"


def _bootstrap(base_packages: Path, into: Path) -> None:
    packages = ",".join(base_packages.read_text().split())
    output_of("mmdebstrap", "--variant=essential", f"--include={packages}", "bookworm", into / "files", timeout=BUILD_S)
    if trusted := ssl.get_default_verify_paths().cafile:  # pip may reach its index through a proxy of this network.
        shutil.copy(trusted, f"{into}/files{CERTIFICATES}")


def _python() -> Path:
    return cached(f"python-{PYTHON_VERSION}", [], _install_python)


def _install_python(into: Path) -> None:
    """Python gets a folder of its own, because its libraries in /usr/local/lib would hide those of Debian."""
    prefix = "/usr/local/python"
    install_from_conda_forge(Path(f"{into}{prefix}"), f"--relocate-prefix={prefix}", f"python={PYTHON_VERSION}")
    (into / "usr/local/bin").mkdir()
    (into / "usr/local/bin/python3").symlink_to(f"{prefix}/bin/python3")


def _build(dockerfile: Path, bases: Bases, arguments: list[str], into: Path) -> None:
    with tempfile.TemporaryDirectory(dir=into) as storage:
        options = (f"--root={storage}/root", f"--runroot={storage}/run", "--storage-driver=overlay")
        buildah = partial(output_of, "buildah", *options, timeout=BUILD_S)
        try:
            arguments = [f"--build-arg={argument}" for argument in arguments]
            for name, layers in bases.items():
                container = buildah("from", "scratch").strip()
                for layer in layers:
                    output_of("cp", "-aT", layer(), buildah("mount", container).strip())
                buildah("config", f"--env=PIP_CERT={CERTIFICATES}", f"--env=PATH={PATH}", container)
                buildah("commit", container, f"localhost/{name.lower()}")
                arguments.append(f"--build-arg={name}=localhost/{name.lower()}")
            files = (f"--file={dockerfile}", f"--ignorefile={dockerfile}.dockerignore")
            buildah("build", "--isolation=chroot", "--pull-never", "--tag=localhost/odradek", *arguments, *files, ROOT)
            (into / "image.json").write_text(buildah("inspect", "--type=image", "localhost/odradek"))
            container = buildah("from", "--pull-never", "localhost/odradek").strip()
            output_of("cp", "-aT", buildah("mount", container).strip(), into / "files")
        finally:
            buildah("rm", "--all")


if __name__ == "__main__":
    print(program("helm").parent, flush=True)
    print(present().files)
    print(simulator().files)
