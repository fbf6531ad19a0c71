"""The scenario of the repository's README."""

from tests.docs.scenarios.records import values


def readme(page):
    page.replace("pip install . && ", "")
    assert "ready on" in page.step()
    assert "1 passed" in page.run("In your tests")
    assert sorted(page.run("On the command line").splitlines()[-2:]) == ["alice says hello", "bob says hi"]

    page.shell('kill -9 "${servers[0]}"; wait "${servers[0]}" || servers=(); odradek serve')
    assert sorted(values(page.session.broker, "events")) == [b"hello", b"hi"]
    page.stop_servers()

    page.replace("pip install '.[console,sql]' && ", "")
    page.run("In a browser")
    assert "Overview" in page.shell("curl -fsS http://127.0.0.1:8080")
