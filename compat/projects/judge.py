"""Compares the report of a project's tests with the list of those that may fail.

Usage: judge.py REPORT EXPECTED

REPORT is JUnit XML or the output of "go test -json". A line of EXPECTED is "TEST # REASON", and its first line
is "passed: N", the least number of tests that must pass. That number notices a run that has ended early.
A line must name exactly one test, so that it excuses no other with the same title.
"""

import json
import sys
from collections import Counter
from xml.etree import ElementTree


def junit_results(text):
    for case in ElementTree.fromstring(text).iter("testcase"):
        tags = {child.tag for child in case}
        outcome = "failed" if tags & {"failure", "error"} else "skipped" if "skipped" in tags else "passed"
        yield " ".join(case.get("name").split()), outcome


def go_results(text):
    """Leaves out a test or package that has failed only because of a test inside it."""
    outcomes = {"pass": "passed", "skip": "skipped", "fail": "failed"}
    events = [json.loads(line) for line in text.splitlines() if line.startswith("{")]
    ends = [(e["Package"], e.get("Test", ""), outcomes[e["Action"]]) for e in events if e["Action"] in outcomes]
    failed = [(package, test) for package, test, outcome in ends if test and outcome == "failed"]
    for package, test, outcome in ends:
        if outcome == "failed":
            if not any(p == package and (not test or t.startswith(test + "/")) for p, t in failed):
                yield test or package, outcome
        elif test:
            yield test, outcome


def main(report, expected):
    with open(report, encoding="utf-8", errors="replace") as file:
        text = file.read()
    results = list(junit_results(text) if text.lstrip().startswith("<") else go_results(text))
    with open(expected, encoding="utf-8") as file:
        first, *lines = file.read().splitlines()
    least = int(first.removeprefix("passed: "))
    may_fail = {line.rsplit(" # ", 1)[0] for line in lines if line and not line.startswith("#")}

    counts = Counter(outcome for _, outcome in results)
    print(", ".join(f"{counts[outcome]} {outcome}" for outcome in ("passed", "failed", "skipped")))
    unexpected = sorted({name for name, outcome in results if outcome == "failed"} - may_fail)
    for name in unexpected:
        print("FAIL", name)
    names = Counter(name for name, _ in results)
    unclear = sorted(name for name in may_fail if names[name] != 1)
    for name in unclear:
        print(f"FAIL {names[name]} tests are named {name}")
    if counts["passed"] < least:
        print(f"FAIL at least {least} tests must pass")
    return 1 if unexpected or unclear or counts["passed"] < least else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
