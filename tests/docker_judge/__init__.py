"""The same Compose files under a real Docker and under picluster.

    apps/           containers that report what they see and how they live, each answer in a line `= NAME VALUE`
    story.py        what their owner does, with either
    docker.py       Docker as a machine of the lab; `python -m tests.docker_judge.docker` records its answers
    answers.json    Docker's answers
    expected.py     where picluster answers otherwise, each time for a reason in `picluster.apps.compose.differences`

`tests/machines/apps/test_as_under_docker.py` has Pis play the story, and asks Docker again in the release check.

For apps that are built from source, by `tests/machines/builds`:

    dockerfile_parts.py     pieces of Dockerfiles, each with something to edit
    projects.py             projects that are made of them by chance, and their edits
    built_images.py         builds one with Docker and as a Pi does, and compares the images
    deployments.py          two apps, and a history of edits that is deployed to running containers

Not covered by the story: Podman 4.3, a volume on NFS or SMB, and memory limits where the lab has no control group for them.
"""
