"""A module meets the tests that are nearest to it first."""

import pytest

from tests.mutants.targets import ImportGraph, list_modules, list_packages

FILES = {
    "picluster/part/__init__.py": "",
    "picluster/part/rules/choice.py": "",
    "picluster/part/program.py": "import picluster.part.rules.choice",
    "tests/part/test_choice.py": "",
    "tests/part/test_neighbour.py": "",
    "tests/other/test_direct.py": "from picluster.part.rules import (\n    another,\n    choice,\n)",
    "tests/other/test_supported.py": "from tests.support.fakes import Fake",
    "tests/support/fakes.py": "import picluster.part.rules.choice",
    "tests/shared/conftest.py": "from tests.support import fakes",
    "tests/shared/test_fixture.py": "",
    "tests/other/test_child.py": "COMMAND = ['python', '-m', 'picluster.part.program']",
    "tests/other/test_unrelated.py": "import picluster.part.rules.choices",
    "tests/machines/test_booted.py": "import picluster.part.rules.choice",
}


@pytest.fixture
def project(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def test_importers_come_first_then_neighbours_then_the_tests_of_its_users(project):
    assert ImportGraph(project).find_tests("picluster/part/rules/choice.py") == [
        [
            f"tests/{name}.py"
            for name in ("part/test_choice", "other/test_direct", "other/test_supported", "shared/test_fixture")
        ],
        ["tests/part/test_neighbour.py"],
        ["tests/other/test_child.py"],
    ]


def test_a_module_that_all_tests_import_meets_only_some(project):
    for number in range(50):
        (project / f"tests/other/test_{number}.py").write_text("import picluster.part.rules.choice")
    rounds = ImportGraph(project).find_tests("picluster/part/rules/choice.py")
    assert (rounds[0][0], list(map(len, rounds))) == ("tests/part/test_choice.py", [10, 15, 10])


@pytest.mark.parametrize(
    ("target", "modules"),
    [
        ("part", ["__init__.py", "program.py", "rules/choice.py"]),
        ("part/program.py", ["program.py"]),
        ("gone.py", []),
        ("../tests", []),
    ],
)
def test_a_target_is_a_module_or_a_folder(project, target, modules):
    assert list_modules(target, project) == [f"picluster/part/{module}" for module in modules]
    assert list_packages(project) == ["part"]
