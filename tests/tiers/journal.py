"""The results of tests and stages, each appended as it comes, so that a later run can go on from there."""

import json
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path


@dataclass(frozen=True)
class Result:
    name: str
    outcome: str
    """passed, failed or skipped."""
    seconds: float
    commit: str = ""
    long_test: str = ""
    """The long test that it is a part of."""


class Journal:
    def __init__(self, path):
        self.path = Path(path)

    def add(self, result):
        # The line break comes first, so that a line which was cut off does not spoil the next.
        with self.path.open("a", encoding="utf-8") as file:
            file.write(f"\n{json.dumps(asdict(result))}")

    def results(self):
        """Oldest first. What stood in a line that was cut off, or has other fields, counts as not run."""
        results = []
        for line in self.path.read_text(encoding="utf-8").splitlines() if self.path.exists() else ():
            with suppress(json.JSONDecodeError, TypeError):
                results.append(Result(**json.loads(line)))
        return results

    def latest(self):
        return {result.name: result for result in self.results()}

    def passed(self):
        return {name for name, result in self.latest().items() if result.outcome == "passed"}
