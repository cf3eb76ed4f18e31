"""Tells the adapters when a test of pytest starts and ends."""
import rehearse_harvest

reports = []


def pytest_runtest_logstart(nodeid):
    reports.clear()
    rehearse_harvest.begin(nodeid)


def pytest_runtest_logreport(report):
    reports.append(report.passed)


def pytest_runtest_logfinish():
    rehearse_harvest.end(has_passed=all(reports))
