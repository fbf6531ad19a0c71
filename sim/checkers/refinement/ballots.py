"""This module explains each step of one voter by actions of the specification KRaft.

A voter emits a note for each change of its role, so several changes within one step are explained in order.

An action reads the state that the sender had when it built the message. The message may have been sent later: a
response waits until the vote file is written, and a request waits for its connection. So the sender's last state that
has the epoch or the vote of the message is used.

Invariant: the specification allows each action, and together the actions lead to the voter's new state.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from operator import eq, le
from typing import NamedTuple

from odradek.core import effects as ef
from odradek.core.base.notes import METADATA_LOG_CUT, QUORUM_ROLE
from odradek.sim.checkers.refinement.past import Past
from odradek.sim.checkers.refinement.voter import NO_ONE, Part
from odradek.sim.checkers.refinement.walk import Seen, Walk
from odradek.specs.tla.values import Fn, Value, apply, with_value

Fits = Callable[[Part], bool]
Sender = tuple[int, Part]
"""A voter, with its state when it sent a message."""


class MessageOrigin(NamedTuple):
    """This class identifies the sender of the current step's message."""

    node_id: int
    """The node id of the sender."""
    name: str
    """The name of the sender's host."""
    step: int
    """The step in which the frame was sent."""


class Ballots:
    """This class explains each step of the voter `me` by actions of the TLA+ specification KRaft. `parts` holds the
    observed state of each voter, and `to_values` converts such a state to values of the specification's variables."""

    def __init__(
        self, walk: Walk, past: Past[Part], parts: dict[int, Part], to_values: Callable[[Part], Seen], me: int
    ) -> None:
        self.walk = walk
        self.past = past
        self.parts = parts
        self.to_values = to_values
        self.me = me
        self.origin: MessageOrigin | None = None
        self.seen: Seen = {}
        self.step = 0
        self.votes = [self.my("vote")]
        """The voter's election states in memory since its vote file was last written."""
        self.pre_vote_step = 0
        """The step in which the voter began to request pre-votes."""
        self.grants: dict[int, Part] = {}
        """The voters that granted a pre-vote, with their states at that time."""
        self.high_watermark_sender: Sender | None = None
        """The voter's leader, with the state in which it sent its high watermark."""
        self.cuts: list[Part] = []
        """The voter's state before each truncation. A truncation may survive a kill and still not be durable."""
        self.meanwhile: Part | None = None
        """The voter's state in the middle of the last step, if it changed its role afterwards."""

    def my(self, variable: str) -> Value:
        """This voter's value of a variable, after the actions so far."""
        return apply(self.walk.state[self.walk.index[variable]], self.me)

    def act(self, action: str, *witnesses: Value, heard: Iterable[Sender] = ()) -> None:
        """Take an action of the specification. It reads the senders in `heard` in the states that they had when they
        sent their messages."""
        self.walk.act(self.me, action, witnesses, **self._as_were(heard))
        vote = self.my("vote")
        if vote != self.votes[-1]:
            self.votes.append(vote)

    def _as_were(self, senders: Iterable[Sender]) -> Seen:
        """Return the specification's variables with each sender's entry set back to the state in which it sent its
        message. Variables that this does not change are left out."""
        were: Seen = {}
        for sender, part in senders:
            for variable, value in self.to_values(part).items() if part is not self.parts[sender] else ():
                now = were.get(variable, self.walk[variable])
                if apply(now, sender) != value:
                    were[variable] = with_value(now, sender, value)
        return were

    def sender(self, fits: Fits, since: int = 0) -> Sender:
        """Return the id of the voter that sent the current message, with the state in which it probably built it. That
        is its newest state, between the step `since` and the sending, that satisfies `fits`; if none does, it is its
        state at the sending."""
        heard = self.origin
        assert heard is not None, f"voter {self.me} reacted to a message, but received none"
        newest = None
        for part in self.past.until(heard.name, heard.step, since):
            newest = newest or part
            if fits(part):
                return heard.node_id, part
        return heard.node_id, newest or Part()

    # One step --------------------------------------------------------------------------------------------------------

    def explain(
        self, step: int, now: Part, effects: Sequence[ef.Effect], heard: MessageOrigin | None, died: bool
    ) -> None:
        """Explain the voter's state after a step by actions of the specification. `died` means that its process is new.
        Raises Violation."""
        self.step, self.seen, self.origin, self.meanwhile = step, self.to_values(now), heard, None
        notes = [
            effect for effect in effects if type(effect) is ef.Note and effect.text in (QUORUM_ROLE, METADATA_LOG_CUT)
        ]
        roles = [note for note in notes if note.text == QUORUM_ROLE]
        self._keeps(died)
        # New records belong to the last role as leader or follower: later roles come after them.
        last_active_role = max(
            [at for at, note in enumerate(roles, 1) if note.fields["role"] in ("Leader", "Follower")], default=0
        )
        for note in roles[:last_active_role]:
            self._becomes(note)
        self._writes(now, cut=len(notes) > len(roles))
        self._counts(now)
        self._commits()
        if roles[last_active_role:]:  # Messages of the old role leave with the others of this step.
            self.meanwhile = now._replace(role=self.my("role"), vote=self.my("vote"), heard=self.my("heard"))
        for note in roles[last_active_role:]:
            self._becomes(note)
        if self.my("heard") and not self.seen["heard"]:
            self.act("Miss", self.me)
        if self.my("role") == "candidate":
            self._polls(self.seen["polled"])
        self._granted(now)
        self.walk.shows(self.me, self.seen)

    def _keeps(self, died: bool) -> None:
        """Take the actions that explain a change of the voter's election file, and a crash if it `died`. The file gets
        the vote that was in memory when the write began."""
        me, file = self.me, self.seen["file"]
        if file != self.my("file"):
            if file in self.votes:
                del self.votes[: self.votes.index(file)]
            self.walk.act(me, "Persist", (me,), vote=with_value(self.walk["vote"], me, self.votes[0]))
        if died:
            self._comes_back()
            self.act("Crash", me, len(self.seen["log"]))
            self.votes = [self.my("vote")]
        if self.seen["disk"] > self.my("disk"):
            self.act("Flush", me, self.seen["disk"])

    def _comes_back(self) -> None:
        """Restore, in the specification's state, the voter's log from before a truncation that was not durable, and
        that a crash has therefore undone. Nothing durable may be lost by that."""
        mine, log, kept = self.my("log"), self.seen["log"], self.my("disk")
        if mine[: len(log)] == log or mine[:kept] != log[:kept]:
            return
        for before in [self.to_values(part)["log"] for part in self.cuts]:
            if before[: len(log)] == log:
                # The high watermark refers to the log that the crash has undone, and is lost in the same crash.
                high_watermarks = with_value(self.walk["hw"], self.me, 0)
                self.walk.stand({"log": with_value(self.walk["log"], self.me, before), "hw": high_watermarks})
                return

    # Roles -----------------------------------------------------------------------------------------------------------

    def _becomes(self, note: ef.Note) -> None:
        """Explain the change of role that a note reports."""
        epoch, leader, me = note.fields["epoch"], note.fields["leader"], self.me
        match note.fields["role"]:
            case "Unattached":
                self._unattached(epoch)
            case "Follower":
                sender = self.sender(lambda state: (state.vote["epoch"], state.vote["leader"]) == (epoch, leader))
                self.act("Attend", me, sender[0], heard=[sender])
            case "Prospective":
                self.act("Timeout", me)
                self.pre_vote_step, self.grants = self.step, {}
            case "Candidate":
                self._grants()
                self.act("Campaign", me, frozenset([me, *self.grants]), heard=self.grants.items())
            case "Leader":
                own = [me] if self.my("file") == self.my("vote") else []
                self._polls([*own, *([self.origin.node_id] if self.origin is not None else [])])
                self.act("BecomeLeader", me)
            case "Resigned" if self.my("role") != "resigned":  # Else the log has lost its first record.
                self.act("Resign", me)

    def _unattached(self, epoch: int) -> None:
        """Explains why the voter has no leader: it has learned of a higher epoch, left its epoch, granted a vote, or
        given up its role."""
        mine, now, me = self.my("vote"), self.seen["vote"], self.me
        if epoch > mine["epoch"]:
            sender = self.sender(lambda state: state.vote["epoch"] == epoch) if self.origin is not None else None
            if sender is not None and sender[1].vote["epoch"] == epoch:
                self.act("Learn", me, sender[0], heard=[sender])
            else:
                self.act("Leave", me)
        elif now["epoch"] == epoch and now["voted"] not in (NO_ONE, mine["voted"]):
            sender = self.sender(lambda state: state.role == "candidate" and state.vote["epoch"] == epoch)
            self.act("Grant", me, sender[0], heard=[sender])
        elif self.my("role") != "unattached":
            self.act("GiveUp", me)

    def _granted(self, now: Part) -> None:
        """Record a pre-vote that was granted in this step."""
        if self.origin is not None and self.origin.node_id in now.granted and self.origin.node_id not in self.grants:
            self._grants()

    def _grants(self) -> None:
        """Record that the sender of the current message has granted a pre-vote, together with its last state that
        allowed this. Its state at the sending may not: a leader that has resigned may grant a pre-vote, and leave its
        epoch in the same step."""
        if self.origin is not None:
            epoch = self.my("vote")["epoch"]
            voter, part = self.sender(
                lambda state: not state.hears_leader and state.vote["epoch"] <= epoch, self.pre_vote_step
            )
            self.grants.setdefault(voter, part)

    def _polls(self, voters: Iterable[int]) -> None:
        """Take the actions that count the new votes of these voters. A vote may be sent once it is in its voter's
        election file."""
        me = self.me
        cast = (self.my("vote")["epoch"], me)
        for voter in voters:
            if voter in self.my("polled"):
                continue
            vote = Fn({"voter": voter, "to": me, "epoch": cast[0]})
            if vote not in self.walk["sent"]:
                has_it = (
                    self.sender(lambda state: (state.file["epoch"], state.file["voted"]) == cast)
                    if voter != me
                    else None
                )
                self.act("SendVote", voter, heard=[has_it] if has_it is not None else [])
            self.act("ReceiveVote", me, vote)

    # The log ---------------------------------------------------------------------------------------------------------

    def _leader(self) -> Sender:
        """The leader that sent this response, with its last state as leader of this epoch."""
        epoch = self.my("vote")["epoch"]
        return self.sender(lambda state: state.role == "leader" and state.vote["epoch"] == epoch)

    def _writes(self, now: Part, cut: bool) -> None:
        """Take the actions that explain the changes of the voter's log."""
        me, log = self.me, self.seen["log"]
        if cut:
            leader = self._leader()
            self.cuts.append(self.parts[me])
            self.act("Diverge", me, leader[0], heard=[leader])
        mine = self.my("log")
        if log[: len(mine)] != mine:
            self.cuts.append(self.parts[me])
            self.act("Undo", me, len(log))
            mine = log
        if self.my("role") == "leader":
            for record in log[len(mine) :]:
                self.act("Propose", me, record["id"])
        elif len(log) > len(mine) or (self.seen["heard"] and not self.my("heard")):
            leader = self.high_watermark_sender = self._leader()
            self.act("Answer", me, leader[0], len(log) - len(mine), heard=[leader])
        elif now.leader_high_watermark > self.parts[me].leader_high_watermark:
            self.high_watermark_sender = self._leader()

    def _counts(self, now: Part) -> None:
        """Take the actions that explain the leader's new fetch positions of its followers. If the leader resigns in
        this step, only its high watermark can be observed."""
        if self.my("role") != "leader":
            return
        if now.role == "leader":
            known = self.my("pos")
            for follower, end in now.pos:
                if follower in self.parts and apply(self.seen["pos"], follower) != apply(known, follower):
                    self._fetched(partial(eq, end))
        elif self.origin is not None and self.seen["hw"] > self.my("hw"):
            self._fetched(partial(le, now.hw))

    def _fetched(self, reaches: Callable[[int], bool]) -> None:
        """Take the action Fetch for the sender, in its last state of this epoch whose log end satisfies `reaches`."""
        epoch = self.my("vote")["epoch"]
        sender = self.sender(lambda state: state.fetches and state.vote["epoch"] == epoch and reaches(state.length))
        self.act("Fetch", sender[0], self.me, heard=[sender])

    def _commits(self) -> None:
        """Explains an advance of the high watermark."""
        high_watermark, me = self.seen["hw"], self.me
        if high_watermark <= self.my("hw"):
            return
        if self.my("role") == "leader":
            self.act("AdvanceHw", me, high_watermark)
        else:
            assert self.high_watermark_sender is not None, f"voter {me} commits, and no leader has told it to"
            self.act("HearHw", me, self.high_watermark_sender[0], high_watermark, heard=[self.high_watermark_sender])
