"""The bench of `sim service` still runs."""

from tests.bench.services import measure
from tests.bench.versus import builds


def test_the_first_example_of_the_guide_is_measured():
    ((seconds,),) = measure("guide", {"present": builds.present()}, 1, "--aim=a kill at delivery", "--quiet-seconds=2")

    assert seconds > 0
