"""The commands that run in the simulator. `python -m tests.sim.commands.table ROW... --seeds 3 4` runs some seeds."""

import argparse
import os
from collections import Counter

from tests.sim.commands.harness import SEEDS, run_seeds
from tests.sim.commands.row import Row
from tests.sim.commands.rows import apply, backups, erasure, exports, groups, mirror, registry, replicas

ROWS: dict[str, type[Row]] = {
    "backup": backups.Backup,
    "backup-transactions": backups.BackupBesideTransactions,
    "restore": backups.Restore,
    "restore-new-offsets": backups.RestoreWithNewOffsets,
    "erase": erasure.Erase,
    "erase-backup": erasure.EraseFromBackup,
    "apply-prune": apply.ApplyPrune,
    "apply-unattended": apply.ApplyUnattended,
    "rebalance": replicas.Rebalance,
    "reassign": replicas.Reassign,
    "replay": groups.Replay,
    "reset-offsets": groups.ResetOffsets,
    "promote": mirror.Promote,
    "parquet": exports.Parquet,
    "iceberg": exports.Iceberg,
    "registry": registry.Registry,
}


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.sim.commands.table", description=__doc__)
    parser.add_argument("rows", nargs="+", choices=ROWS)
    parser.add_argument("--seeds", nargs="+", type=int, default=SEEDS)
    parser.add_argument("-v", "--verbose", action="store_true", help="also show the logs of the seeds that pass")
    args = parser.parse_args()
    has_failed = False
    for name in args.rows:
        began_s = _processor_s()
        outcomes = run_seeds(ROWS[name], args.seeds)
        for outcome in outcomes:
            if outcome.problem or args.verbose:
                print(outcome)
        failed = [outcome.seed for outcome in outcomes if outcome.problem]
        struck = dict(Counter(kind for outcome in outcomes for kind in outcome.struck))
        cost = f"{_processor_s() - began_s:.0f} processor seconds"
        print(f"{name}: {len(outcomes)} seeds in {cost}; failed: {failed or 'none'}; struck: {struck}", flush=True)
        has_failed |= bool(failed)
    return int(has_failed)


def _processor_s() -> float:
    return os.times().children_user + os.times().children_system


if __name__ == "__main__":
    raise SystemExit(main())
