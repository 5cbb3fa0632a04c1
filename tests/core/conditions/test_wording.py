"""What the owner reads for each reason code. Tests on booted Pis check only the codes."""

from pathlib import Path

from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.conditions.services import SEE_LOG_FIX, choose_fix
from tests.core.conditions.snapshots import once


def describe(code):
    reason = make_reason(code, "<1>", "<2>", "<3>", "<4>")
    advice, command = choose_fix([reason], once(name="wiki-web", app="wiki"))
    yield f"{code.value}: {reason}\n"
    if advice not in ("", SEE_LOG_FIX[0]):
        yield f"    {': '.join(filter(None, (advice, command)))}\n"


def test_the_wording_of_each_reason_and_its_fix(expect):
    expect(Path(__file__).with_name("wording.txt"), "".join(line for code in Code for line in describe(code)))
