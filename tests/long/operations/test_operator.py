"""An operator follows the manual's procedures on the cluster of `cluster init`, two at a time, and meets no surprise.

    pytest tests/long/operations                         a fresh seed, which the test prints
    OPERATIONS_SEED=7 pytest tests/long/operations       the same procedures, order and nodes again
    OPERATIONS_ONLY=replace_disk,rebalance pytest ...    only these procedures of that order

`procedures.py` has the steps, `deployment.py` what goes on meanwhile, and `judge.py` the rules.  A failure names a
directory with the logs of the nodes, and with `journal.log`, which has every command and its output.
"""

import os
import secrets
import time
from contextlib import ExitStack
from random import Random

import pytest

from tests.long.operations.deployment import Deployment
from tests.long.operations.judge import Journal
from tests.long.operations.procedures import PROCEDURES, Procedure, draw_stages
from tests.support.peers import need

DELAY_S_MAX = 3
"""Each procedure begins after a drawn delay, so that its steps meet other steps of its partner in each run."""


def perform(deployment: Deployment, procedure: Procedure, random: Random) -> None:
    time.sleep(random.uniform(0, DELAY_S_MAX))
    deployment.journal.log(f"=== {procedure.name} begins")
    records_before = {ledger.topic: len(ledger.acknowledged) for ledger in deployment.ledgers}
    procedure.steps(deployment, random)
    deployment.wait_for_ledgers()
    deployment.journal.progress[procedure.name] = {
        ledger.topic: len(ledger.acknowledged) - records_before[ledger.topic] for ledger in deployment.ledgers
    }
    deployment.journal.log(f"=== {procedure.name} has ended")


def chosen_names() -> set[str]:
    known = {procedure.name for procedure in PROCEDURES}
    chosen = set(os.environ.get("OPERATIONS_ONLY", "").split(",")) - {""}
    assert chosen <= known, f"OPERATIONS_ONLY has {sorted(chosen - known)}, but the procedures are {sorted(known)}"
    return chosen or known


@pytest.mark.timeout(1500)
def test_the_procedures_of_the_manual_have_no_surprise(tmp_path, capsys):
    need("openssl", "java", "javac", "mvn")
    seed = int(os.environ.get("OPERATIONS_SEED") or secrets.randbelow(10**9))
    random = Random(seed)
    stages = draw_stages(random)
    stages = [[procedure for procedure in stage if procedure.name in chosen_names()] for stage in stages]
    with capsys.disabled():
        order = ", ".join(" + ".join(procedure.name for procedure in stage) for stage in stages if stage)
        print(f"\nOPERATIONS_SEED={seed}: {order}")

    with ExitStack() as stack:
        journal = Journal(stack.enter_context((tmp_path / "journal.log").open("w")))
        deployment = Deployment(stack, journal, tmp_path)
        with deployment.noting_failure():
            deployment.set_up()
            with deployment.running():
                for stage in filter(None, stages):
                    seeded = [(procedure, Random(f"{seed}/{procedure.name}")) for procedure in stage]
                    deployment.join([deployment.in_thread(perform, deployment, *arguments) for arguments in seeded])
                    deployment.wait_for_ledgers()
            deployment.wait_until_healthy()
        journal.symptoms += deployment.cluster.warnings()

    problems = journal.verdict(procedure.name for stage in stages for procedure in stage)
    if problems:
        pytest.fail("\n".join([f"OPERATIONS_SEED={seed} has failed; the logs are in {tmp_path}", *problems]), False)
