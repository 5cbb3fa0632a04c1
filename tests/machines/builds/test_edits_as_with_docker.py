"""Docker with BuildKit, and the program that builds on a Pi, get the same projects and the same edits.

No Pi is booted: each Debian's Podman runs in a root folder of its own. `PICLUSTER_SEED` repeats a run.
"""

import os
import random

import pytest

from tests.docker_judge.built_images import REFUSED, DockerBuilder, PiBuilder, list_differences
from tests.docker_judge.docker import DOCKER, docker_machine
from tests.docker_judge.projects import deal_projects, list_versions
from tests.services.builds.local_node import NEEDS, local_node, make_root_system

pytestmark = [pytest.mark.machine, pytest.mark.rare, pytest.mark.needs(*NEEDS)]
SEED = int(os.environ.get("PICLUSTER_SEED") or random.SystemRandom().randrange(1_000_000))
CHANCE = random.Random(SEED)
HISTORIES = [list_versions(project, CHANCE) for project in [*deal_projects(CHANCE)]]
"""Their number does not depend on the seed."""


@pytest.mark.parametrize("number", range(len(HISTORIES)))
def test_after_each_edit_the_image_is_dockers_or_its_line_is_refused(number):
    make_root_system(DOCKER)
    problems = []
    with docker_machine() as machine, local_node(12) as older, local_node(13) as newer:
        docker = DockerBuilder(machine)
        builders = {12: PiBuilder(older), 13: PiBuilder(newer)}
        for edit, project in HISTORIES[number]:
            wanted = docker.build(project)
            assert docker.has_failed == project.is_broken, f"{project.format_dockerfile()}\n{docker.output}"
            for debian, builder in builders.items():
                image = builder.build(project)
                if image == REFUSED:
                    is_right = any(debian in part.refused_on for part in project.parts)
                    differences = [] if is_right else [builder.output]
                else:
                    differences = list_differences(image, wanted)
                if differences:
                    problems.append(f"Debian {debian}, after {edit}: {differences[0]}")
                    print(problems[-1], *differences[1:], project.format_dockerfile(), builder.output[-600:], sep="\n")
    assert not problems, "\n".join((f"PICLUSTER_SEED={SEED}", *problems))
