"""`sim service` works in the image of `sim/Dockerfile`, as an unprivileged process 1 with Docker's refused calls."""

import pytest

from tests.shipping import images
from tests.shipping.containers import Container, private_network
from tests.sim.testing.stores.commands import COMMITS_FIRST, SERVICES, SMALL, assert_loss_is_explained
from tests.sim.testing.traced.confined import LIKE_DOCKER, confined

RUN_S_MAX = 900
STORES = """
from odradek.sim.testing import simulate

async def scenario(world):
    world.result = await world.postgres().query("select 6 * 7"), await world.redis().command("INCR", "orders")
    await world.create_topic("proof")
    await world.produce("proof", ["done"], seconds=0)

if __name__ == "__main__":
    print(simulate(scenario, [0], faults="none", nodes=1)[0].result)
"""

pytestmark = pytest.mark.timeout(images.BUILD_S + RUN_S_MAX)


def run_in_container(home, folder, command):
    """Return the exit code and the output of a command that starts in a folder of this machine."""
    image = images.simulator()
    with private_network(home) as network:
        words = confined(LIKE_DOCKER, *command.split(), python="python")
        container = Container(network, image, words, variables={"SIM_LATE_SECONDS": "0"}, volumes={"/work": folder})
        return container.process.wait(RUN_S_MAX), container.log()


def test_a_traced_service_with_added_libraries_and_mariadb_has_its_bug_found(tmp_path):
    url = "mariadb://shop:secret@db/shop"
    options = f"{SMALL} {COMMITS_FIRST} --env STORE={url} --store {url} --schema mysql.sql"

    code, output = run_in_container(tmp_path, SERVICES, f"sim service {options}")

    assert_loss_is_explained(code, output, "the table orders")
    assert "(traced on " in output


def test_postgresql_and_redis_work(tmp_path):
    (tmp_path / "work").mkdir()
    (tmp_path / "work/stores.py").write_text(STORES)

    code, output = run_in_container(tmp_path, tmp_path / "work", "python stores.py")

    assert (code, output.splitlines()[-1]) == (0, "([(42,)], 1)"), output


def test_an_added_package_of_debian_is_there(tmp_path):
    assert run_in_container(tmp_path, SERVICES, "lua5.4 -e print(6*7)") == (0, "42\n")
