"""A copy of a cluster's disks that is started with the same bucket."""

from copy import deepcopy

import pytest

from odradek.core.effects import DeleteObject
from odradek.core.features.tiering.backup import clones
from tests.support.backups import ROUND_MS, WITH_BACKUP
from tests.support.bucket_findings import reported_state
from tests.support.exchanges import deletion
from tests.support.tiers import fill, filled, read_from, restarted, stored, tiered_lab, value


def is_disputed(lab):
    return reported_state(lab).bucket.disputed


def run(rounds, *labs):
    for _ in range(4 * rounds):
        for lab in labs:
            lab.sleep(ROUND_MS // 4)


@pytest.mark.parametrize("later", [0, 100])
def test_a_copy_deletes_nothing_of_the_original_until_the_backup_is_removed(later):
    lab, client = filled(30, tiered_lab(WITH_BACKUP))
    files = deepcopy(lab.files)
    for offset in range(30, 30 + later, 10):
        fill(lab, client, range(offset, offset + 10))
        run(2, lab)
    run(5, lab)
    kept = set(stored(lab))
    copy = tiered_lab(WITH_BACKUP, files=files, objects=lab.objects)
    copy.connect().request(deletion("t"))
    run(20, lab, copy)

    assert kept <= set(stored(lab))
    assert [(is_disputed(each_lab), each_lab.noted(clones.DISPUTED)) for each_lab in (lab, copy)] == [(True, True)] * 2
    assert read_from(lab, client, 0) == list(map(value, range(30 + later)))

    for name in [name for name in lab.objects if "/description/" in name]:
        del lab.objects[name]
    lab, client = restarted(lab, config=WITH_BACKUP)
    run(3, lab)
    client.request(deletion("t"))
    run(20, lab)
    assert (is_disputed(lab), stored(lab)) == (False, [])


def test_restarts_and_old_backups_of_its_own_are_no_copy(monkeypatch):
    monkeypatch.setattr(clones, "OWN_MAX", 3)
    lab, _ = filled(30, tiered_lab(WITH_BACKUP))
    for _ in range(3):
        lab.fail = lambda effect: "unavailable" if isinstance(effect, DeleteObject) else None
        run(10, lab)
        assert not lab.noted(clones.DISPUTED)
        lab, _ = restarted(lab, config=WITH_BACKUP)
