"""The first page of the manual works with a real broker and a real client.  `docs/test_examples.py` runs all pages."""

from tests.docs import test_examples as manual


def test_the_examples_of_getting_started_work(request):
    manual.test_the_examples_of_a_page_work("docs/using/getting-started.md", request)
