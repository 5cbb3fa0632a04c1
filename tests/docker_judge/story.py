"""What the owner does. `engine` is Docker or picluster:

up(*apps)   stop(app)   start(app)   lines(): all that containers have written   until(condition, what)
"""

import re
import shutil
from pathlib import Path

APPS = Path(__file__).with_name("apps")
ANSWER = re.compile(r"^= (\w+) ?(.*?)\r?$", re.MULTILINE)
NODE = "pi1"
"""The host name of the machine."""


def play(engine, folder, registry):
    """Returns the answers by name. The apps' folders are made in `folder`; the images are `registry`/NAME:1."""
    answers = {}

    def until(*names):
        def has_all():
            answers.update(ANSWER.findall(engine.lines()))
            return {*names} <= answers.keys()

        engine.until(has_all, lambda: f"the answers {sorted({*names} - answers.keys())}")

    def write_variables(**more):
        for app in APPS.iterdir():
            lines = [f"{name}={value}\n" for name, value in {"REGISTRY": registry, "COLOUR": "blue", **more}.items()]
            (folder / app.name / ".env").write_text("".join(lines))

    shutil.copytree(APPS, folder, dirs_exist_ok=True)
    (folder / "sees/initdb/picture").write_bytes(bytes(range(256)) * 600)
    (folder / "sees/key.der").write_bytes(bytes(range(255, -1, -1)))
    (folder / "sees/initdb/run.sh").chmod(0o755)
    (folder / "sees/initdb/link").symlink_to("run.sh")
    write_variables(NEIGHBOUR="")
    engine.up("neighbour", "lone")
    until("private_address", "end_of_lone")
    neighbour = answers.pop("private_address")
    write_variables(NEIGHBOUR=neighbour)
    engine.up("neighbour", "sees")
    until(*(f"end_of_{name}" for name in ("plain", "keys", "user", "mounts", "inner", "alone", "together")))
    (folder / "sees/conf/app.ini").write_text("colour=green\n")
    (folder / "sees/conf/new.ini").write_text("new\n")
    (folder / "sees/conf/old.ini").unlink()
    write_variables(NEIGHBOUR=neighbour, COLOUR="green")
    engine.up("sees")
    until("end_of_edit")
    engine.up("lives")
    until("end_of_lives")
    engine.stop("lives")
    engine.start("lives")
    until("end_of_restart")
    engine.up("fails")
    until("end_of_fails")
    return {name: value for name, value in sorted(answers.items()) if not re.match("end_of_|private_address", name)}
