"""What is sent to a node is small, needs nothing but itself, and carries only values that both ends can read."""

import ast
import base64
import dataclasses
import enum
import importlib
import inspect
import json
import re
import subprocess
import sys
import types
import zlib
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints

import pytest

import picluster
from picluster.core.model.serialization import COLLECTIONS
from picluster.errors import ProvisionError
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.requests import call
from picluster.provision.remote import COMMAND, FIRST_MODULES, RequestEncoder, payload
from picluster.provision.remote.node import do_nothing
from picluster.provision.software.standalone import LOADER, collect_sources
from picluster.provision.software.standalone_loader import BYTECODE
from picluster.provision.steps import Step
from picluster.services.layers.remote.fresh_layers import LayerPlace, measure_layer, withdraw_fresh_layer
from tests.controller.shells import Answering
from tests.provision.remote.stage import Session

PACKAGE = Path(picluster.__file__).parent
PLACE = LayerPlace("app", "/srv/app", "_layers/app/current", is_copied=False)


def find_called():
    """Every function that the source passes to `call`."""
    for path in PACKAGE.rglob("*.py"):
        text = path.read_text(encoding="utf-8")
        if re.search(r"nodes\.requests import (\([^)]*|.*)\bcall\b", text):
            module = importlib.import_module(".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts))
            names = dict(vars(module))
            for node in ast.walk(ast.parse(text)):  # breadth first, so an import in a function precedes its calls
                match node:
                    case ast.ImportFrom(source) if ".remote" in source:
                        exec(ast.unparse(node), names)  # noqa: S102
                    case ast.Call(ast.Name("call"), [function, *_]):
                        yield eval(ast.unparse(function), names)  # noqa: S307


@pytest.fixture(scope="module")
def called():
    functions = set(find_called())
    assert measure_layer in functions
    return functions


def test_every_step_stands_in_a_remote_folder_and_has_a_name_of_its_own():
    texts = {path: path.read_text(encoding="utf-8") for path in PACKAGE.rglob("*.py")}
    steps = [
        (name, path) for path, text in texts.items() for name in re.findall(r"^class (\w+)\(Step\)", text, re.MULTILINE)
    ]
    assert len(dict(steps)) == len(steps) > 10
    assert [name for name, path in steps if "remote" not in path.parts] == []


def list_unreadable(kind):
    origin, parts = get_origin(kind), [part for part in get_args(kind) if part not in (..., type(None))]
    if origin in (Union, types.UnionType):
        return list_unreadable(parts[0]) if len(parts) == 1 else [kind]
    if origin in (dict, Mapping):
        return list_unreadable(parts[1]) if parts[0] is str else [kind]
    if origin in COLLECTIONS:
        return [wrong for part in parts for wrong in list_unreadable(part)]
    if kind is Step:
        return [wrong for choice in Step.__subclasses__() for wrong in list_unreadable(choice)]
    if dataclasses.is_dataclass(kind) or hasattr(kind, "_fields"):
        return [wrong for part in get_type_hints(kind).values() for wrong in list_unreadable(part)]
    is_simple = kind in (str, int, float, bool, bytes, type(None), Any, dataclasses.KW_ONLY) or isinstance(
        kind, enum.EnumType
    )
    return [] if is_simple or origin is Literal else [kind]


def test_the_codec_reads_every_argument_and_result(called):
    for function in called:
        _node, *parameters = inspect.signature(function).parameters.values()
        assert {parameter.kind.name for parameter in parameters} <= {"POSITIONAL_OR_KEYWORD", "KEYWORD_ONLY"}
        kinds = [get_type_hints(function)[name] for name in ("return", *(parameter.name for parameter in parameters))]
        assert [wrong for kind in kinds for wrong in list_unreadable(kind)] == [], function


def test_a_called_function_stands_in_a_remote_folder_and_brings_few_modules(called):
    for module in {function.__module__ for function in called}:
        assert ".remote." in module
        assert len(zlib.compress("".join(collect_sources(module).values()).encode())) < 100_000, module


def test_the_oldest_python_reads_it_and_needs_nothing_but_itself(called):
    sources = collect_sources(*FIRST_MODULES, *(one.__module__ for one in (*called, *Step.__subclasses__())))
    for name, source in sources.items():
        for statement in ast.walk(ast.parse(source, feature_version=(3, 11))):
            if isinstance(statement, ast.ImportFrom):
                is_sent = statement.module in sources or all(
                    f"{statement.module}.{one.name}" in sources for one in statement.names
                )
                assert statement.module.split(".")[0] in sys.stdlib_module_names or is_sent, name
            elif isinstance(statement, ast.Import):
                assert all(alias.name.split(".")[0] in sys.stdlib_module_names for alias in statement.names), name


def test_the_boot_is_one_line_that_a_shell_can_quote():
    boot = COMMAND[-1]
    assert "\n" not in boot
    assert "'" not in boot
    ast.parse(boot, feature_version=(3, 7))


def test_a_python_that_is_too_old_is_named():
    boot = f"import sys;sys.version_info=(3,9,2);{COMMAND[-1]}"
    sent = b"%d\n" % len(payload()) + payload()
    output = subprocess.run([sys.executable, "-c", boot], input=sent, capture_output=True, check=True, timeout=60).stdout
    with pytest.raises(ProvisionError, match=r"its Python is 3\.9, but picluster needs 3\.11"):
        send(Answering([json.loads(output.splitlines()[1])]), call(do_nothing))


def test_a_sent_module_is_compiled_again_only_if_its_text_has_changed(tmp_path):
    loader = collect_sources(LOADER)[LOADER].replace(BYTECODE, str(tmp_path))

    def run(text):
        program = f"{loader}\nsys.meta_path.insert(0, ModuleFinder({{'word': {text!r}}}))\nimport word"
        output = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True, timeout=60).stdout
        [file] = tmp_path.iterdir()
        return output.strip(), file.stat().st_ino

    assert run("print(1)") == run("print(1)")
    assert run("print(2)")[0] == b"2"


def test_a_module_travels_once_with_its_first_call():
    encoder = RequestEncoder()
    requests = (call(do_nothing), call(measure_layer, PLACE), call(withdraw_fresh_layer, "app"))
    first, second, third = (json.loads(encoder.encode(request.message())) for request in requests)
    assert "sources" not in first.keys() | third.keys()
    sent = json.loads(zlib.decompress(base64.b64decode(second["sources"])))
    assert measure_layer.__module__ in sent
    assert not sent.keys() & json.loads(zlib.decompress(payload()))


def test_nothing_is_imported_from_where_the_session_happens_to_begin(node):
    home = node.put("/home/pi/json.py", "raise SystemExit('wrong')").parent
    (home / "picluster").mkdir()
    (home / "picluster" / "__init__.py").write_text("raise SystemExit('wrong')")
    with Session({"PATH": str(node.programs)}, home) as session:
        assert session.call(node.root, call(withdraw_fresh_layer, "app")) == [{"kind": "result", "value": False}]


def test_an_argument_of_the_wrong_type_is_reported_as_a_bug(node):
    with Session({"PATH": str(node.programs)}) as session:
        [answer] = session.call(node.root, call(withdraw_fresh_layer, 7))
    assert answer["kind"] == "failed"
    assert "bug in picluster" in answer["error"]


@pytest.mark.parametrize("value", ["secret", {"bytes": "secret", "free_bytes": 1}, {"secret": 1}, ["secret"]])
def test_an_invalid_answer_is_refused_without_its_values(value):
    with pytest.raises(ProvisionError, match="invalid response") as refusal:
        send(Answering([{"kind": "result", "value": value}]), call(measure_layer, PLACE))
    assert "secret" not in str(refusal.value)


def test_a_missing_answer_is_not_taken_for_none():
    with pytest.raises(ProvisionError, match="without a result"):
        send(Answering([]), call(measure_layer, PLACE))


def test_nothing_that_runs_as_root_without_a_password_can_call_a_function():
    importers = [
        path.relative_to(PACKAGE).as_posix()
        for path in PACKAGE.rglob("*.py")
        if re.search(r"remote\.program (import|as)|remote import .*\bprogram\b", path.read_text(encoding="utf-8"))
    ]
    assert importers == ["provision/remote/__init__.py"], "only the boot line starts the dispatcher"
