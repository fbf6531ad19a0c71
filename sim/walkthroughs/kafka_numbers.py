"""This module names the numbers that have a special meaning in Kafka's protocol.

Walkthroughs state these numbers, and the limits that they try, themselves. If they imported the core's constants, they
would not notice a wrong one.
"""

from typing import Final

ACKS_ALL: Final = -1
CONSUMER: Final = -1
"""The replica id in the Fetch of a client that is no replica."""
NO_LEADER: Final = -1
NO_EPOCH: Final = -1
USE_DEFAULT: Final = -1
"""The number of partitions or of replicas with which CreateTopics leaves the choice to the cluster."""

# The values of `previous_broker_epoch` with which a broker registers that has not stopped cleanly.
UNCLEAN_SHUTDOWN: Final = -1
EMPTY_DISK: Final = -2

# The values of `election_type` in ElectLeaders.
UNCLEAN_ELECTION: Final = 1
UNKNOWN_ELECTION: Final = 2

# The values of `key_type` in FindCoordinator.
GROUP_KEY_TYPE: Final = 0
TRANSACTION_KEY_TYPE: Final = 1
SHARE_KEY_TYPE: Final = 2
UNKNOWN_KEY_TYPE: Final = 3

# The values of `endpoint_type` in DescribeCluster.
BROKER_ENDPOINTS: Final = 1
CONTROLLER_ENDPOINTS: Final = 2
UNKNOWN_ENDPOINTS: Final = 3

# The versions of Produce.
PRODUCE_LOWEST: Final = 3
PRODUCE_ZSTD_SINCE: Final = 7
PRODUCE_FLEXIBLE_SINCE: Final = 9
PRODUCE_NAMES_LEADERS_SINCE: Final = 10
PRODUCE_HIGHEST: Final = 13

# The versions of Fetch.
FETCH_LOWEST: Final = 4
FETCH_SESSIONS_SINCE: Final = 7
FETCH_NAMES_LEADERS_SINCE: Final = 16
FETCH_HIGHEST: Final = 18

BY_ID: Final = 13
"""The first version of Produce and of Fetch that names topics by their ids."""

# The versions of ListOffsets.
LIST_OFFSETS_TIMEOUT_SINCE: Final = 10
LIST_OFFSETS_HIGHEST: Final = 11
