"""Test the promise of docs/reference/limits.md on three real nodes: each fault, on a node in each role.

python -m tests.soak.promise --faults hung-disk,clone --roles leader --keep trials
"""

import argparse
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import product

from odradek.sim.workloads.bad_machine import PROMISED_MS
from tests.soak.promise.faults import FAULTS
from tests.soak.promise.trial import ROLES, run_trial


def report(fault, role, keep):
    """Run one trial, print its row, and return whether the promise was kept."""
    try:
        result = run_trial(fault, role, keep and f"{keep}/{fault}-{role}")
    except Exception as error:
        print(f"{fault:22} {role:10} FAILED: {error!r}", flush=True)
        return False
    problems = result.problems + ["clients waited too long"] * (result.longest_wait_s > PROMISED_MS / 1000)
    verdict = f"FAILED: {'; '.join(problems)}" if problems else "ok"
    measured = f"{result.records:5} records, longest wait {result.longest_wait_s:4.1f} s"
    print(f"{fault:22} {role:10} {measured}, health: {' '.join(result.findings)}; {verdict}", flush=True)
    return not problems


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--faults", default=",".join(FAULTS), help="default: %(default)s")
    parser.add_argument("--roles", default=",".join(ROLES), help="default: %(default)s")
    parser.add_argument("--jobs", type=int, default=3, help="how many clusters run at the same time")
    parser.add_argument("--keep", metavar="DIR", help="a new directory for the data and the logs of the nodes")
    options = parser.parse_args()
    faults = options.faults.split(",")
    roles = options.roles.split(",")
    if unknown := (set(faults) - set(FAULTS)) | (set(roles) - set(ROLES)):
        parser.error(f"unknown: {', '.join(sorted(unknown))}")
    with ThreadPoolExecutor(options.jobs) as pool:
        trials = [pool.submit(report, fault, role, options.keep) for fault, role in product(faults, roles)]
    return not all(trial.result() for trial in trials)


if __name__ == "__main__":
    sys.exit(main())
