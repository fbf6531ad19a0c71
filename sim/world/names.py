"""The host names of the simulated network.

The name of a node, such as `n1`, is an address at which every machine reaches it. A node may have further names, and
may give up an address for a new one.

Invariant: a name never passes from one node to another.
"""


class Names:
    """The name service of one network."""

    def __init__(self) -> None:
        self.public: dict[str, str] = {}
        """The node of each further name that every machine resolves."""
        self.private: dict[str, str] = {}
        """The node of each name that only its own machine resolves."""
        self.former: set[str] = set()
        """The addresses that their nodes have given up. They refuse the connections of other nodes."""
        self.moving: set[str] = set()
        """The nodes whose change of address the operator has not finished. Only for that long is a connection to a
        former address an excuse."""
        self._newest: dict[str, str] = {}
        """The present address of each node that has moved."""

    def add_node(self, node: str, private_name: str, public_name: str) -> None:
        """Register the further names of a node. An empty string stands for no such name."""
        if private_name:
            self.private[private_name] = node
        if public_name:
            self.public[public_name] = node

    def resolves(self, name: str, source: str) -> bool:
        """Return whether the node `source` can look up a name."""
        return self.private.get(name, source) == source

    def owner_of(self, address: str) -> str:
        """Return the node that has or had a public address. Simulated clients follow a node that moves at once."""
        return self.public.get(address, address)

    def node_at(self, address: str) -> str:
        """Return the node that listens at an address, or an empty string if that node has moved away."""
        return "" if address in self.former else self.private.get(address) or self.owner_of(address)

    def address_of(self, node: str) -> str:
        """Return the address that an operator would write for a node."""
        return self._newest.get(node, node)

    def move(self, node: str) -> str:
        """Give a node a new address in place of all its public ones, and return it."""
        self.former |= {node, *(name for name, owner in self.public.items() if owner == node)}
        address = self._newest[node] = f"{node}.site{len(self.former)}"
        self.public[address] = node
        self.moving.add(node)
        return address
