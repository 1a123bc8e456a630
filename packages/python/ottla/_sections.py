"""A plugin for pytest that tells brokers when a test begins, and adds what they saw to its report if it fails."""

from collections.abc import Generator
from typing import Any

import pytest  # type: ignore[import-not-found, unused-ignore]

from . import _journal
from .faults import Broker

# The brokers of the running test whose rules end with it.
judged: list[Broker] = []


def pytest_configure() -> None:
    if _journal.watched is None:
        _journal.watched = []


@pytest.hookimpl(tryfirst=True)  # type: ignore[untyped-decorator, unused-ignore]
def pytest_runtest_call(item: Any) -> None:
    """For a project's own fixtures. A test without a broker among its fixtures sends no request."""
    for value in (getattr(item, "funcargs", None) or {}).values():
        # `isinstance` would make a lazy proxy load its object.
        if issubclass(type(value), Broker):
            value._begin_test()
    for journal in _journal.watched or ():
        journal.end_set_up()


@pytest.hookimpl(specname="pytest_runtest_call", trylast=True)  # type: ignore[untyped-decorator, unused-ignore]
def pytest_runtest_call_for_rules() -> None:
    """Runs after the test, unless that has raised. In a fixture's teardown, pytest would count the test as passed, beside an error."""
    __tracebackhide__ = True
    for broker in judged:
        broker._check_rules()


# The outermost wrapper, so that an expected failure is no failure any more.
@pytest.hookimpl(hookwrapper=True, tryfirst=True)  # type: ignore[untyped-decorator, unused-ignore]
def pytest_runtest_makereport(call: Any) -> Generator[None, Any]:
    report = (yield).get_result()
    _journal.has_test_stopped = report.when != "teardown" and call.excinfo is not None
    if _journal.watched and (report.failed or report.when == "teardown"):
        error = call.excinfo.value if call.excinfo else None
        for journal in list(_journal.watched):
            if report.failed and not journal.is_reported_by(error):
                report.sections.append((journal.title, journal.report()))
            if journal.final_report is not None:
                _journal.watched.remove(journal)
            elif report.when == "teardown":
                # Not at a failure, because a test goes on after a subtest has failed.
                journal.advance()
