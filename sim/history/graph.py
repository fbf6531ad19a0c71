"""This module finds strongly connected components and shortest cycles in directed graphs of operations.

Invariant: nothing is recursive, so a graph of a million vertices needs no stack of that depth.
"""

from collections.abc import Callable, Iterable, Mapping

Successors = Mapping[int, list[int]]


def components(vertices: Iterable[int], successors: Successors) -> list[list[int]]:
    """Return the strongly connected components of two or more vertices, each sorted (Tarjan 1972). A vertex that is
    missing from `successors` has no successors."""
    found: list[list[int]] = []
    index: dict[int, int] = {}
    low: dict[int, int] = {}
    stack: list[int] = []
    stacked: set[int] = set()
    for root in vertices:
        if root in index:
            continue
        path = [(root, iter(successors.get(root, ())))]
        index[root] = low[root] = len(index)
        stack.append(root)
        stacked.add(root)
        while path:
            vertex, edges = path[-1]
            for other in edges:
                if other not in index:
                    index[other] = low[other] = len(index)
                    stack.append(other)
                    stacked.add(other)
                    path.append((other, iter(successors.get(other, ()))))
                    break
                if other in stacked:
                    low[vertex] = min(low[vertex], index[other])
            else:
                path.pop()
                if path:
                    low[path[-1][0]] = min(low[path[-1][0]], low[vertex])
                if low[vertex] == index[vertex]:
                    cut = stack.index(vertex) if stack[-1] != vertex else len(stack) - 1
                    component = stack[cut:]
                    del stack[cut:]
                    stacked.difference_update(component)
                    if len(component) > 1:
                        found.append(sorted(component))
    return found


def shortest_cycle(component: list[int], successors: Callable[[int], Iterable[int]], starts_max: int = 64) -> list[int]:
    """Return the shortest cycle that passes through one of the first `starts_max` vertices of a component."""
    inside = set(component)
    best: list[int] = []
    for start in component[:starts_max]:
        parents: dict[int, int] = {}
        frontier = [start]
        while frontier and start not in parents:
            following: list[int] = []
            for vertex in frontier:
                for other in successors(vertex):
                    if other in inside and other not in parents:
                        parents[other] = vertex
                        following.append(other)
            frontier = following
        assert start in parents, "a component has a cycle through each of its vertices"
        cycle = [start]
        while parents[cycle[-1]] != start:
            cycle.append(parents[cycle[-1]])
        cycle = [start, *reversed(cycle[1:])]
        if not best or len(cycle) < len(best):
            best = cycle
    return best
