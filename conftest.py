"""The plugins for both tests/ and benchmarks/tests/."""

pytest_plugins = [
    "tests.hooks",
    "tests.needs",
    "tests.support.expected",
    "tests.support.shared_compilation",
    "tests.tiers.plugin",
]
