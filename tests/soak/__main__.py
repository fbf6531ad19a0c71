"""Real clients against real broker processes that fail at random times, judged by the independent history checker.

    python -m tests.soak --seconds 60                             librdkafka, kill -9 every few seconds
    python -m tests.soak --seconds 600 --client kafka-python --seed 7 --durability sync
    python -m tests.soak --faults kill,kill-in-recovery,pause,restart --history run.jsonl
    python -m tests.soak --seconds 0 --rounds 3                   until every fault was injected three times

    python -m tests.soak --faults kill,power --durability sync    power failures too; needs FUSE and root
    python -m tests.soak --nodes 3 --faults kill,pause,kill-all,cut,one-way,slow,roll
                                                                  three nodes, with network faults between them
    python -m tests.soak --nodes 3 --faults roll --patient        a rolling restart that no client notices
    python -m tests.soak --nodes 3 --faults upgrade --patient  a rolling upgrade from the previous release, and back
    python -m tests.soak --nodes 3 --faults kill,reassign         partitions move meanwhile
    python -m tests.soak --nodes 3 --faults pause,cut --seconds 900   no process ends, so leaks show

A kill loses no page cache: whatever the durability, nothing that was acknowledged may be lost.  A power cut loses what
no fsync covered: under `sync` nothing that was acknowledged may be lost, under `replicated` and `interval` it may, and
the verdict says what was.  A cluster can lose records only if all machines lose power at once (`power-all`).

Threads send, poll, assign, subscribe and commit through a real client library, each value unique and checksummed.  A
process id ends with the first operation whose result is unknown.  Then faults stop, every thread reads everything back,
and the history is judged: every acknowledged value is there, once, in order, with its fields.

Every broker is scraped every 2 s.  The run fails if the memory, the descriptors or a queue of a process keep growing
(see growth.py).  Only processes that live for two minutes are judged; the summary says how many these were.

The seed chooses operations and faults but not their timing, so it does not repeat a run exactly.  The
history stays when a run is not clean: judge it again with `python -m odradek.sim.history FILE`.

exit codes: 0 clean, 1 the run itself failed, 2 the history is invalid, 3 not everything was read back in time
"""

import argparse
import json
import os
import sys
import tempfile
import time
from pathlib import Path

from tests.powercut.mounted import NotHere
from tests.soak.cluster_faults import CLUSTER_FAULTS
from tests.soak.course import BrokerFailed, Orders, Outcome, run
from tests.soak.drivers import LIBRARIES
from tests.soak.faults import FAULTS
from tests.soak.watch import watch_exit

CLEAN, FAILED, INVALID, UNFINISHED = 0, 1, 2, 3


def parser() -> argparse.ArgumentParser:
    made = argparse.ArgumentParser(
        prog="python -m tests.soak", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = made.add_argument
    add("--seconds", type=float, default=60.0, help="of the main phase (60)")
    add("--nodes", type=int, choices=range(1, 10), default=1, metavar="N", help="1, or a cluster (1)")
    add("--client", choices=LIBRARIES, default="librdkafka")
    add("--seed", type=int, default=1)
    add("--durability", choices=("sync", "replicated", "interval"), default="replicated")
    add(
        "--faults",
        default="kill,kill-in-recovery",
        help=f"of {','.join(FAULTS)}; empty: none; clusters also: {','.join(CLUSTER_FAULTS)}",
    )
    add("--every", type=float, default=3.0, metavar="S", help="seconds between faults, on average (3)")
    add("--rounds", type=int, default=0, metavar="N", help="go on until every fault was struck N times (0)")
    add("--patient", action="store_true", help="clients go on trying for long, and no operation may fail")
    add("--older", metavar="RELEASE", default="", help="what an upgrade begins with: a commit (the previous release)")
    add("--threads", type=int, default=4)
    add("--topics", type=int, default=3)
    add("--partitions", type=int, default=2)
    add("--final", type=float, default=120.0, metavar="S", help="bound of the final reading (120)")
    add("--history", type=Path, help="where to write it, and keep it")
    add("--json", action="store_true", help="print the summary as one JSON object")
    return made


def main() -> int:
    made = parser()
    wanted = made.parse_args()
    faults = tuple(name for name in wanted.faults.split(",") if name)
    known = [*FAULTS, *(CLUSTER_FAULTS if wanted.nodes > 1 else ())]
    wrong = [name for name in faults if name not in known]
    if wrong:
        made.error(f"{', '.join(wrong)}: not one of {', '.join(known)}")
    history = wanted.history or Path(tempfile.mkdtemp(prefix="odradek-soak-")) / "history.jsonl"
    orders = Orders(
        nodes=wanted.nodes,
        seconds=wanted.seconds,
        client=wanted.client,
        seed=wanted.seed,
        durability=wanted.durability,
        faults=faults,
        gap_s=wanted.every,
        rounds=wanted.rounds,
        older=wanted.older,
        patient=wanted.patient,
        threads=wanted.threads,
        topics=wanted.topics,
        partitions=wanted.partitions,
        final_s=wanted.final,
        history=history,
    )
    began = time.monotonic()
    try:
        outcome = run(orders)
    except (BrokerFailed, NotHere) as why:
        print(why, file=sys.stderr)
        return FAILED
    finally:
        watch_exit()
    print(json.dumps(figures(outcome)) if wanted.json else summary(orders, outcome, time.monotonic() - began))
    sys.stdout.flush()  # The watchdog would end the process without flushing the verdict.
    code = exit_code(outcome)
    if code == CLEAN and wanted.history is None:
        history.unlink()
        history.parent.rmdir()
    return code


def exit_code(outcome: Outcome) -> int:
    if not outcome.verdict.valid:
        return INVALID
    if outcome.complaints:
        return FAILED
    return CLEAN if outcome.finished else UNFINISHED


def figures(outcome: Outcome) -> dict[str, object]:
    return {
        "entries": outcome.entries,
        "operations": outcome.counts,
        "faults": outcome.faults,
        "errors": outcome.verdict.errors,
        "allowed": outcome.verdict.allowed,
        "information": outcome.verdict.information,
        "slowest_return_s": outcome.slowest_return_s,
        "metrics": outcome.metrics,
        "finished": outcome.finished,
        "complaints": outcome.complaints,
    }


def summary(orders: Orders, outcome: Outcome, seconds: float) -> str:
    slowest = outcome.slowest_return_s
    known = outcome.verdict.information
    rows = {
        "client": f"{orders.client}, durability {orders.durability}, seed {orders.seed}, {orders.threads} threads",
        "wall": f"{seconds:.0f} s, of them {outcome.main_s:.0f} under faults",
        "operations": ", ".join(f"{count} {name}" for name, count in outcome.counts.items() if name != "acked values"),
        "values": f"{known['sent']} sent, {outcome.counts.get('acked values', 0)} acked, {known['reads']} reads",
        "processes": known["processes"],
        "causes": ", ".join(f"{count} {cause}" for cause, count in known["causes"].items()) or "none",
        "faults": ", ".join(f"{count} {name}" for name, count in outcome.faults.items()) or "none",
        "kill to next ack": "no kill" if slowest is None else f"{slowest:.2f} s at most",
        "metrics": ", ".join(f"{count} {name}" for name, count in outcome.metrics.items()),
        "read back": "all of it, by every thread" if outcome.finished else "NOT in time",
        "history": orders.history,
    }
    text = "\n".join(f"{name:17} {row}" for name, row in rows.items())
    return "\n".join([text, *(f"COMPLAINT: {complaint}" for complaint in outcome.complaints), outcome.verdict.text()])


if __name__ == "__main__":
    os.environ["ODRADEK_PLAIN_START"] = "1"  # A forked node would distort the figures of time and memory.
    sys.exit(main())
