"""The function through which all servers bind."""

import socket

import pytest

from odradek.io.base.binding import bind


@pytest.mark.parametrize("has_ipv6", [False, True])
def test_an_empty_host_means_all_families_that_the_machine_has(has_ipv6, monkeypatch):
    if has_ipv6 and not socket.has_dualstack_ipv6():
        pytest.skip("this machine has no IPv6")
    monkeypatch.setattr(socket, "has_dualstack_ipv6", lambda: has_ipv6)

    with bind("", 0, queues=False) as sock:  # It does not listen, so no other machine can connect.
        assert sock.getsockname()[0] == ("::" if has_ipv6 else "0.0.0.0")
        assert not has_ipv6 or not sock.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)
