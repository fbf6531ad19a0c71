from odradek.core.features.groups.stored.schema import group_record


def test_a_stored_generation_without_a_leader_rebalances_when_it_is_loaded(lab):
    lab.stable(2)
    stored = lab.shard.groups["g"].stored()
    stored.leader = None
    lab.log.append(group_record("g", stored))

    lab.fail_over()

    assert lab.state() == "PreparingRebalance"
