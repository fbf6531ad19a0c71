"""Nodes of `odradek cluster dev` are stopped and started from another command."""

import re


def test_a_node_is_killed_started_and_restarted_alone(odradek, spawned):
    process = spawned("cluster", "dev", "--base-port", "0")
    first, second, _ = re.findall(r"127\.0\.0\.1:(\d+)", process.stdout.readline().decode())
    at = ("-b", f"127.0.0.1:{second}")

    def order(*words):
        return odradek("cluster", "dev", *words, "--base-port", first)

    odradek.ok("produce", "t", *at, stdin=b"kept\n")
    assert order("kill", 2).out == "node 2 killed\n"
    assert "start it first" in order("pause", 2).err
    assert "has the nodes 1, 2, 3" in order("restart", 4).err
    assert order("start", 2).code == order("restart", 3).code == 0
    assert odradek.ok("consume", "t", "-e", *at).out == "kept\n"

    assert order("kill", 1, 2, 3).code == 0
    process.terminate()
    assert process.wait(60) == 0
    assert "no odradek cluster dev runs" in order("restart", 1).err
