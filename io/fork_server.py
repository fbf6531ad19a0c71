"""The program of the fork server from which `Broker` gets its nodes. It imports the code of a node once, and each of
its forks then runs `odradek serve`. `base/forking/README.md` has the design.

Invariant: the imports start no thread, keep no descriptor open, and read no variable that `inheritance.READ_AT_START`
lacks. They also keep no time, process id or random value, except in a `random.Random`, which each fork seeds again.
"""

# ruff: noqa: PLC0415, F401 - `preload` imports modules only for the forks

import atexit
import gc
import os
import sys
from contextlib import suppress

from odradek.io.base.forking.server import serve
from odradek.io.broker.compiled import chosen_build
from odradek.io.cli.commands import STARTING_GC_THRESHOLDS, main

USUAL_APIS = (
    *("ApiVersions", "Metadata", "CreateTopics", "Produce", "Fetch", "ListOffsets", "InitProducerId"),
    *("FindCoordinator", "JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup", "OffsetCommit", "OffsetFetch"),
    *("Vote", "BeginQuorumEpoch", "BrokerRegistration", "BrokerHeartbeat", "ControllerRegistration", "Envelope"),
)
"""The APIs whose codecs most nodes need."""


def preload() -> None:
    """Import the usual modules, and compile the codecs of the versions that nodes use among themselves."""
    if build := chosen_build():
        build.install()
    # The imports come after the choice of the build. A fork still imports any other module when it needs it.
    import odradek.core.config.kafka
    import odradek.core.features.groups.classic.rules
    import odradek.core.features.groups.handlers.group_handlers
    import odradek.core.features.groups.handlers.offset_handlers
    import odradek.core.features.groups.shard.shard
    import odradek.core.maintenance.compaction.cleaner
    import odradek.core.node
    import odradek.core.requests.fetch.sessionless
    import odradek.io.broker.startup.lazy_imports
    import odradek.io.cli.start.serve
    import odradek.io.faults.injector
    from odradek.core.wire.compile import decoder, encoder
    from odradek.core.wire.registry import APIS

    for api in APIS.values():
        if api.name in USUAL_APIS:
            for message in (api.request, api.response):
                decoder(message, api.settled)
                encoder(message, api.settled)


def run() -> int:
    """Run the fork server. This returns only in a fork, with the exit code of its node."""
    exit_code: int | None = None

    def exit_at_once() -> None:
        """Spare a fork the freeing of its modules, for which it would first copy all the pages that it shares."""
        if exit_code is not None:
            with suppress(OSError):
                sys.stderr.flush()
                sys.stdout.flush()
            os._exit(exit_code)

    atexit.register(exit_at_once)  # It runs after the node's own exit handlers, and after its threads have ended.
    gc.set_threshold(*STARTING_GC_THRESHOLDS)
    preload()
    serve()
    exit_code = main()
    return exit_code


if __name__ == "__main__":
    sys.exit(run())
