"""This module builds the container image from `io/deploy/Dockerfile` with buildah, and unpacks it into the cache.

The base image is a Debian 12 from mmdebstrap, so the build needs no registry of images.  The variable IMAGE_ARGUMENTS
replaces the build arguments: `IMAGE_ARGUMENTS='ODRADEK_BUILD=full EXTRAS=all'` tests the larger image of a release.

    python -m tests.shipping.images     # fill the cache now
"""

import json
import os
import shutil
import ssl
import sys
import tempfile
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

from tests.shipping.programs import ROOT, output_of, program
from tests.support.peers import cached, need, unavailable
from tests.support.releases import unpack

DOCKERFILE = ROOT / "io/deploy/Dockerfile"
ARGUMENTS = os.environ.get("IMAGE_ARGUMENTS", "ODRADEK_BUILD=kernel").split()
BASE_PACKAGES = Path(__file__).with_name("base_image.txt")
PACKAGE = "/opt/odradek/lib/python3.11/site-packages/odradek"
CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt"
BUILD_S = 1800


class Image(NamedTuple):
    """An unpacked image."""

    files: Path
    config: dict
    """The `config` of the OCI image: Cmd, Env, User and WorkingDir."""
    mounts: dict[str, Path]
    """Directories of this machine that replace those of the image, by their path in the image."""


@cache
def present() -> Image:
    """Return the image of this checkout.  Skips the test if this machine cannot build and run it."""
    if sys.platform != "linux" or os.geteuid():
        unavailable("needs root on Linux, to build the image and to create namespaces")
    need("buildah", "mmdebstrap", "ip")
    sources = [path for name in ("core", "io") for path in sorted((ROOT / name).rglob("*.py"))]
    inputs = [DOCKERFILE, ROOT / "pyproject.toml", ROOT / "setup.py", *sources]
    home = cached("-".join(["image", *ARGUMENTS]).replace(",", "-"), inputs, _build)
    return Image(home / "files", json.loads((home / "image.json").read_text())["OCIv1"]["config"], {})


def of_release(archive: Path, home: Path) -> Image:
    """Return the present image with the package of an earlier release, which is unpacked into `home`."""
    unpack(archive.read_bytes(), home)
    output_of(sys.executable, "-P", "-m", "compileall", "-q", home / "core", home / "io")
    home.chmod(0o755)
    return present()._replace(mounts={PACKAGE: home})


def _bootstrap(into: Path) -> None:
    packages = ",".join(BASE_PACKAGES.read_text().split())
    output_of("mmdebstrap", "--variant=essential", f"--include={packages}", "bookworm", into / "files", timeout=BUILD_S)
    if trusted := ssl.get_default_verify_paths().cafile:  # pip may reach its index through a proxy of this network.
        shutil.copy(trusted, f"{into}/files{CERTIFICATES}")


def _build(into: Path) -> None:
    base = cached("debian", [BASE_PACKAGES], _bootstrap)
    with tempfile.TemporaryDirectory(dir=into) as storage:
        options = (f"--root={storage}/root", f"--runroot={storage}/run", "--storage-driver=overlay")
        buildah = partial(output_of, "buildah", *options, timeout=BUILD_S)
        try:
            container = buildah("from", "scratch").strip()
            output_of("cp", "-aT", base / "files", buildah("mount", container).strip())
            buildah("config", f"--env=PIP_CERT={CERTIFICATES}", "--env=PATH=/usr/sbin:/usr/bin", container)
            buildah("commit", container, "localhost/base")
            arguments = [f"--build-arg={argument}" for argument in ("BASE=localhost/base", *ARGUMENTS)]
            files = (f"--file={DOCKERFILE}", f"--ignorefile={DOCKERFILE}.dockerignore")
            buildah("build", "--isolation=chroot", "--pull-never", "--tag=localhost/odradek", *arguments, *files, ROOT)
            (into / "image.json").write_text(buildah("inspect", "--type=image", "localhost/odradek"))
            container = buildah("from", "--pull-never", "localhost/odradek").strip()
            output_of("cp", "-aT", buildah("mount", container).strip(), into / "files")
        finally:
            buildah("rm", "--all")


if __name__ == "__main__":
    print(program("helm").parent, flush=True)
    print(present().files)
