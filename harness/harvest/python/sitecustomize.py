"""Tells the adapters when a test of `unittest`, and so of Django's runner, starts and ends."""
import importlib.machinery
import importlib.util
import os
import sys
import unittest

import rehearse_harvest

run = unittest.TestCase.run
run_suite = unittest.TestSuite.run


def run_and_harvest(case, result=None):
    # pytest runs such tests too, and its plugin has then begun already.
    if rehearse_harvest.current is not None or not isinstance(result, unittest.TestResult):
        return run(case, result)
    add_success = result.addSuccess
    passed = []

    def on_success(test):
        passed.append(test)
        add_success(test)

    result.addSuccess = on_success
    rehearse_harvest.begin(case.id())
    try:
        return run(case, result)
    finally:
        del result.addSuccess
        rehearse_harvest.end(has_passed=bool(passed))


def watch_and_run(suite, *args, **kwargs):
    # The setup of the first class comes before the first test.
    rehearse_harvest.files.watch()
    return run_suite(suite, *args, **kwargs)


unittest.TestCase.run = run_and_harvest
unittest.TestSuite.run = watch_and_run

# This file hides any other of its name.
others = [entry for entry in sys.path if os.path.abspath(entry) != os.path.dirname(os.path.abspath(__file__))]
hidden = importlib.machinery.PathFinder.find_spec("sitecustomize", others)
if hidden:
    hidden.loader.exec_module(importlib.util.module_from_spec(hidden))
