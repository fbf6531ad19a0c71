"""Fills the cache of `peers.py` with the jars, the Go program and SeaweedFS, so that no test waits for a download.

python -m tests.support.downloads
"""

from concurrent.futures import ThreadPoolExecutor

from tests.support import go, jvm, seaweed

POMS = ("kafka", "flink", "debezium", "apicurio")
"""The Maven projects whose jars are downloaded. The suite does not need those of Spark and Spring."""

if __name__ == "__main__":
    with ThreadPoolExecutor(1) as pool:
        go_program = pool.submit(go.built)  # The compiler works while the downloads wait for the network.
        for name in POMS:
            print(jvm.jars(name), flush=True)
        print(seaweed.program(), flush=True)
        print(go_program.result())
    print(go.built("invoicing"))
