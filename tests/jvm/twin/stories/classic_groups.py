"""Up to three members, dynamic or static, join a classic group, share its work, commit and leave."""

import struct

from tests.jvm.twin.messages import OK
from tests.jvm.twin.stories.offsets import manage, prepare
from tests.jvm.twin.story import story


@story(seeds=4)
def classic_groups(t):
    group = ClassicGroup(t)
    for _ in range(45):
        t.collect()
        if not (free := [name for name in group.members if name not in t.parked]):
            return
        group.step(t.pick(*free))


class ClassicGroup:
    """Each member has a connection of its name.  `me` is what it sends about itself, with the mistake of the step."""

    def __init__(self, t):
        self.t = t
        self.id = prepare(t, t.name("g"))
        self.type = t.pick("consumer", "consumer", "consumer", "connect")
        self.producer = {"transactional_id": t.name("x"), "transaction_timeout_ms": 600_000}
        self.producer |= t.request("InitProducerId", **self.producer)
        self.members = {
            name: {"member_id": "", "generation_id": -1, "group_instance_id": name if t.chance(0.3) else None}
            for name in ("m1", "m2", "m3")[: t.pick(1, 2, 3)]
        }

    def step(self, name):
        t, member = self.t, self.members[name]
        mistake, wrong = t.mistake(
            0.15,
            absent_member={"member_id": "absent"},
            old_generation={"generation_id": member["generation_id"] - 1},
            absent_group={"group_id": t.name("h")},
            empty_group={"group_id": ""},
        )
        steps = [
            *[self.join, self.manage] * 3,
            *[self.sync] * 2,
            self.heartbeat,
            self.commit_in_transaction,
            self.leave,
        ]
        step = t.pick(*steps) if member["member_id"] else self.join
        step(name, mistake, member | {"group_id": self.id} | wrong)

    def _version(self, api, me, static_since):
        return self.t.version(api, static_since if me["group_instance_id"] else 0)

    def _protocols(self, name="range", user_data=b"\xff\xff\xff\xff"):
        topic = self.t.name("a").encode()
        return {"protocols": [{"name": name, "metadata": struct.pack(">hih", 0, 1, len(topic)) + topic + user_data}]}

    def join(self, name, mistake, me):
        other, wrong = self.t.mistake(
            0 if mistake else 0.2,
            short_session={"session_timeout_ms": 10},
            long_session={"session_timeout_ms": 10**8},
            no_protocols={"protocols": []},
            no_type={"protocol_type": ""},
            other_type={"protocol_type": "odd"},
            other_protocol=self._protocols("sticky"),
            user_data=self._protocols(user_data=b"\0\0\0\1x"),
            restart={"member_id": ""} if me["group_instance_id"] else {},
        )

        def joined(answer):
            if answer["error_code"] in (OK, "MEMBER_ID_REQUIRED"):
                self.members[name].update(member_id=answer["member_id"], generation_id=answer["generation_id"])
            elif answer["error_code"] == "UNKNOWN_MEMBER_ID" and not mistake:
                self.members[name].update(member_id="")

        values = me | {"session_timeout_ms": 60_000, "rebalance_timeout_ms": 60_000, "protocol_type": self.type}
        values |= self._protocols() | wrong | ({"group_id": self.id} if mistake == "absent_group" else {})
        label = mistake or other
        self.t.park(name, "JoinGroup", label, self._version("JoinGroup", me, 5), joined, **values)

    def sync(self, name, mistake, me):
        shares = [
            {"member_id": member["member_id"], "assignment": key.encode()}
            for key, member in self.members.items()
            if member["member_id"] and self.t.chance(0.9)
        ]
        values = {
            "assignments": shares,
            "protocol_type": self.type,
            "protocol_name": self.t.pick(*["range"] * 9, "odd"),
        }
        self.t.park(name, "SyncGroup", mistake, self._version("SyncGroup", me, 3), lambda _: None, **me, **values)

    def heartbeat(self, name, mistake, me):
        self.t.request("Heartbeat", mistake, self._version("Heartbeat", me, 3), **me)

    def manage(self, name, mistake, me):
        member = me | {"generation_id_or_member_epoch": me["generation_id"]}
        manage(self.t, self.id, member if self.t.chance(0.8) else {})

    def commit_in_transaction(self, name, mistake, me):
        if mistake != "absent_group":
            topics = [self.t.about(self.t.name("b")) | {"partitions": [{"committed_offset": 1}]}]
            values = self.producer | me | {"generation_id_or_member_epoch": me["generation_id"], "topics": topics}
            self.t.request(
                "TxnOffsetCommit", f"member {mistake}".strip(), self.t.version("TxnOffsetCommit", 5), **values
            )
            self.t.remark("OffsetFetch", "overwritten")  # A plain commit may follow.

    def leave(self, name, mistake, me):
        if self.members[name]["generation_id"] > 0:
            self.t.remark("JoinGroup", "after_leave")
            by_instance = {"member_id": ""} if me["group_instance_id"] and self.t.chance(0.5) else {}
            self.t.request("LeaveGroup", mistake, members=[me | by_instance], **me)
