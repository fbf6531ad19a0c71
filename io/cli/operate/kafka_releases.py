"""This module lists Apache Kafka's names for the levels of `metadata.version`, and the levels of its other features.

The data is that of Kafka 4.4.  The levels that Odradek supports are in `core.controller.brokers.features`.
"""

from odradek.io.base.errors import Usage

METADATA = "metadata.version"

_RELEASES = {
    "3.3": (3,),
    "3.4": range(1),
    "3.5": range(3),
    "3.6": range(3),
    "3.7": range(5),
    "3.8": range(1),
    "3.9": range(1),
    "4.0": range(4),
    "4.1": range(2),
    "4.2": range(2),
    "4.3": range(1),
    "4.4": range(3),
}

VERSIONS = dict(enumerate((f"{release}-IV{step}" for release, steps in _RELEASES.items() for step in steps), start=7))
"""The name of each level of `metadata.version`."""

FEATURES = {
    "kraft.version": (21,),
    "transaction.version": (24, 24),
    "group.version": (22,),
    "eligible.leader.replicas.version": (26,),
    "share.version": (28, 31),
    "streams.version": (29,),
}
"""Maps each feature to a tuple with one `metadata.version` level for each of its own levels 1, 2, and so on. A new
Kafka cluster has a feature level by default if its `metadata.version` is at least that entry."""

NEEDS = {("eligible.leader.replicas.version", 1): 23}
"""The `metadata.version` that a level of a feature needs."""


def metadata_level(release: str) -> int:
    """Return the level of `metadata.version` for a name such as `4.0-IV1`, or the highest level of a release such as
    `4.0` or `4.0.2`. Raises `Usage`."""
    prefix = ".".join(release.split(".")[:2])
    levels = [level for level, name in VERSIONS.items() if prefix in (name, name.partition("-")[0])]
    if not levels:
        raise Usage(f"Unknown {METADATA} {release[:80]!r}. Supported {METADATA} are: {', '.join(VERSIONS.values())}")
    return levels[-1]


def default_levels(metadata: int) -> dict[str, int]:
    """Return the levels of the other features in a new Kafka cluster with this `metadata.version`."""
    return {name: sum(since <= metadata for since in levels) for name, levels in FEATURES.items()}


def feature_level(text: str) -> tuple[str, int]:
    """Parse `NAME=LEVEL`. Raises `Usage` unless Kafka has this feature and this level."""
    name, _, number = (part.strip() for part in text.partition("="))
    if not (number.isascii() and number.isdigit() and len(number) <= 5):
        raise Usage(f"Invalid feature format: {text[:80]!r}. Use NAME=LEVEL, such as group.version=1")
    if name != METADATA and name not in FEATURES:
        raise Usage(f"Unknown feature: {name[:80]!r}. The features are: {', '.join((METADATA, *FEATURES))}")
    if int(number) not in (VERSIONS if name == METADATA else range(len(FEATURES[name]) + 1)):
        raise Usage(f"Feature level {int(number)} is not supported for feature {name}")
    return name, int(number)
