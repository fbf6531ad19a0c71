"""This module writes the results of `sim service` as JUnit XML, which CI systems display."""

import re
from collections.abc import Sequence
from typing import Final, Literal, NamedTuple
from xml.etree import ElementTree

NOT_IN_XML: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")


class Case(NamedTuple):
    """A case is one run, or one thing that could not be checked."""

    name: str
    seconds: float = 0.0
    result: Literal["failure", "error", "skipped"] | None = None
    """None if it has passed."""
    text: str = ""
    digest: str = ""
    """The hash of the run's steps, by which two commands can be compared."""


def junit_xml(service: str, cases: Sequence[Case]) -> str:
    """Return the document. Characters that XML cannot hold are written as escapes."""
    root = ElementTree.Element("testsuites")
    suite = ElementTree.SubElement(root, "testsuite", name=f"sim service {service}", tests=str(len(cases)))
    for attribute, result in (("failures", "failure"), ("errors", "error"), ("skipped", "skipped")):
        suite.set(attribute, str(sum(case.result == result for case in cases)))
    suite.set("time", f"{sum(case.seconds for case in cases):.3f}")
    for case in cases:
        element = ElementTree.SubElement(suite, "testcase", classname=service, name=case.name)
        element.set("time", f"{case.seconds:.3f}")
        if case.digest:
            properties = ElementTree.SubElement(element, "properties")
            ElementTree.SubElement(properties, "property", name="digest", value=case.digest)
        if case.result is not None:
            ElementTree.SubElement(element, case.result, message=case.text.partition("\n")[0]).text = case.text
    ElementTree.indent(root)
    text = NOT_IN_XML.sub(lambda match: ascii(match[0])[1:-1], ElementTree.tostring(root, encoding="unicode"))
    return f'<?xml version="1.0" encoding="utf-8"?>\n{text}\n'
