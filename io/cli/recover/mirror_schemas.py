"""This module checks that mirrored records will decode at the target as at the source, for `verify` and `promote`."""

import argparse
from collections.abc import Mapping
from contextlib import suppress

from odradek.core.config.schemas import REGISTRY_TOPIC
from odradek.io.cli.recover.mirror_options import schema_copier
from odradek.io.cli.recover.saved_schemas import ids_in_words, store_of
from odradek.io.client import Client
from odradek.io.client.admin.mirrors import describe_mirrors
from odradek.io.tools.destructive.steps import listed
from odradek.io.tools.values.schema_ids import TopicScan
from odradek.io.web.registry.needs import Catalog, compared, needs_of
from odradek.io.web.registry.stores import UNAVAILABLE, open_store

ADVICE = (
    "copy the schemas with --from-registry URL --registry URL, or add --same-registry if clients keep the source's "
    "registry"
)


def schema_problem(
    args: argparse.Namespace, source: Client, target: Client, scans: Mapping[str, TopicScan], will_copy: bool
) -> str:
    """Return why the scanned records would not decode as before, or "". With `will_copy`, the command itself adds the
    schemas that the target lacks."""
    if REGISTRY_TOPIC in describe_mirrors(target, partitions=False):  # The registry moves with its topic.
        return ""
    originals = Catalog()
    with suppress(*UNAVAILABLE):  # The ids then count as unknown.
        registry = schema_copier(args).source if args.from_registry else None
        originals = open_store(source, registry, is_named=True).catalog
    needs = needs_of(scans, originals)
    if not any(needs):
        return ""
    try:
        copies = store_of(args, target).catalog
    except UNAVAILABLE as error:
        return f"the records have schemas, and those of the target cannot be read ({error}): {ADVICE}"
    lacking, _, conflicts = compared(needs.versions, copies)
    if conflicts:
        return f"at the target, the records would not decode as before: {listed(conflicts)}; {ADVICE}"
    if lacking and not will_copy:
        names = listed([f"id {stored.id} of {stored.subject}" for stored in lacking])
        return f"the target lacks schemas that the records use ({names}): {ADVICE}"
    # If the source's own registry lacks an id, the move breaks nothing.
    unknown = [(topic, named) for topic, named in needs.unknown if not copies.of_topic(topic, named)]
    if unknown and not args.from_registry:
        return f"the target lacks schemas that the records use ({ids_in_words(unknown)}): {ADVICE}"
    return ""
