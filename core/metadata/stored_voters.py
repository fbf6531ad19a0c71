"""At a start, this module compares the voters that are stored on the disk with those that the settings name.

Stored voters take precedence, because the quorum may have changed since the settings were written. But a disk that was
copied or moved would then call the nodes that it has left. So a node stops if the two cannot describe one quorum.
"""

from typing import Final

from odradek.core.config.values import BrokerConfig
from odradek.core.controller.state.era import Era
from odradek.core.metadata.addresses import address_text
from odradek.core.raft.history import VoterHistory
from odradek.core.raft.voters import Voter, VoterSet

FORK_ADVICE: Final = (
    "If the disks were copied or moved, or are to have other voters, run 'odradek log fork DIR --config FILE --id ID' "
    "on each, with the same ID."
)


def why_settings_contradict(stored: VoterHistory, era: Era, me: Voter, config: BrokerConfig) -> str | None:
    """Return the message with which the node must stop, or None if its settings fit the stored voters."""
    voters = stored.current
    if not voters.ids and not config.controller_listener_names:
        return (
            "the data directory is that of a node which joins a quorum, as after --no-initial-controllers, but the "
            "settings name none: set controller.listener.names and controller.quorum.bootstrap.servers. To begin a "
            "new cluster instead, format another directory without that option."
        )
    listed = voters.of(me.key.id)
    if listed is None:
        return None
    static_ids = sorted(voter.id for voter in config.controller_quorum_voters)
    # The further voters of the settings will join this quorum, and cannot found one of their own.
    may_grow = config.controller_quorum_auto_join_enable and config.controller_quorum_founding_requires_all_voters
    # A conversion or a recovery makes fixed voters dynamic, and the settings may still name the former ones.
    may_have_changed = (
        stored.kraft_version > 0 and bool(listed.endpoints) and (may_grow or era.number > 0 or len(voters.ids) > 1)
    )
    if static_ids and static_ids != list(voters.ids) and not may_have_changed:
        return (
            f"the data directory has the voters {list(voters.ids)}, but controller.quorum.voters names {static_ids}. "
            f"{FORK_ADVICE} If the voters were changed on purpose, replace the setting with "
            "controller.quorum.bootstrap.servers. Otherwise restore it."
        )
    if not voters.has(me.key):  # The entry is that of this node's former disk, which may have had another address.
        return None
    if len(voters.ids) == 1 or not _has_left(voters, me, config):
        return None
    return (
        f"the data directory has this voter at {_addresses(listed)}, but its listener is {_addresses(me)}, and the "
        f"settings name none of the stored voters ({voters_text(voters)}). {FORK_ADVICE} If only this node has moved, "
        "name the others in controller.quorum.bootstrap.servers, by their stored addresses."
    )


def _has_left(voters: VoterSet, me: Voter, config: BrokerConfig) -> bool:
    """Whether this voter has a new address, and its settings name a quorum that has that address and no stored one.
    Settings that lack the new address may name an alias of the stored voters."""
    own = {(endpoint.host, endpoint.port) for endpoint in me.endpoints}
    stored = {(endpoint.host, endpoint.port) for voter in voters.voters for endpoint in voter.endpoints}
    named = {(voter.host, voter.port) for voter in config.controller_quorum_voters}
    named.update(config.controller_quorum_bootstrap_servers)
    return not (own | named) & stored and (config.alone or bool(own & named))


def _addresses(voter: Voter) -> str:
    return address_text(voter.endpoints[0]) if voter.endpoints else "none"


def voters_text(voters: VoterSet) -> str:
    """Return the voters as ID@HOST:PORT, separated by commas. A voter without a listener has only its id."""
    return ",".join(
        f"{voter.key.id}@{_addresses(voter)}" if voter.endpoints else str(voter.key.id) for voter in voters.voters
    )
