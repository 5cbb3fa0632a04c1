"""Projects of a Docker that exists only as values, and the inventory that `add` makes of them."""

import json
import posixpath

from picluster.apps.commands.app_plan import plan_app
from picluster.apps.commands.disk_choice import DiskChoice
from picluster.apps.commands.planned_app import AppFacts
from picluster.apps.compose.project import ComposeProject
from picluster.apps.mounts.decisions import describe_mounts
from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.moves.projects import OldContainer, OldMount, OldProject
from picluster.inventory.apps import apps_of, services_named
from picluster.inventory.files import read_inventory
from picluster.inventory.survival import describe_survival, list_possible_hosts
from tests.apps.compose.folder import HOME

MOUNT_POINTS = {"/": "ext4", "/mnt/usb": "ext4", "/mnt/nas": "nfs4"}


class Home:
    def __init__(self, folder, node="", **mounts):
        """Each further keyword is a project below /stacks, with the mounts of its one container."""
        self.path = folder / "home.toml"
        self.path.write_text(HOME)
        self.node = node
        self.mounts = {name: text.split() for name, text in mounts.items()}
        self.measures, self.links, self.decisions = {}, {}, {}
        self.stopped = set()
        for port, (name, texts) in enumerate(self.mounts.items(), 8000):
            named = {text.partition(":")[0]: {"external": True} for text in texts if text[0].isalpha()}
            web = {"image": name, "ports": [f"{port}:80"], "volumes": texts}
            (folder / name / ".outside").mkdir(parents=True)
            (folder / name / "compose.yml").write_text(json.dumps({"services": {"web": web}, "volumes": named}))

    def project(self, name):
        mounts = []
        for source, target, *options in (text.split(":") for text in self.mounts[name]):
            is_volume = source[0].isalpha()
            path = f"/var/lib/docker/volumes/{source}/_data" if is_volume else posixpath.join("/stacks", name, source)
            mounts.append(OldMount(posixpath.normpath(path), target, is_volume, not options))
        container = OldContainer(name, name, "web", name, "1", name not in self.stopped, False, "no", tuple(mounts), (), "")
        return OldProject(name, f"/stacks/{name}", ("compose.yml",), (container,))

    @property
    def projects(self):
        return [self.project(name) for name in self.mounts]

    @property
    def inventory(self):
        return read_inventory(self.path)

    def add(self, *names, from_docker=True, **given):
        machine = self.node or "me@old"
        folders = OldFolders(machine, self.node, self.projects, self.links, MOUNT_POINTS, self.measures, frozenset(names))
        folders = DiskChoice(self.inventory, self.path, given).apply(folders)
        for name in names:
            docker = {"origin": f"{machine}:{name}", "project": name, "folders": folders} if from_docker else {}
            project = ComposeProject(self.path.parent / name / "compose.yml")
            known = AppFacts(nodes=("pi2", "pi3"), **docker)
            added = plan_app(project, self.path.read_text(), self.path, {"name": name, **given}, known, asks=False)
            self.path.write_text(added.text)
            self.decisions[name] = added.folders.decisions
        return self

    def move_in(self):
        self.stopped |= apps_of(self.inventory).keys()
        self.edit("from = ", "# from = ")
        return self

    def edit(self, old, new):
        assert old in self.path.read_text()
        self.path.write_text(self.path.read_text().replace(old, new))

    def group(self, *names):
        apps = apps_of(self.inventory)
        return [(apps[name], self.project(name)) for name in names]

    def service(self, name):
        return services_named(self.inventory, name)[0]

    def sources(self, name):
        return {mount.target: mount.source for mount in self.service(name).container.mounts}

    def nodes(self, name):
        inventory = self.inventory
        return list_possible_hosts(inventory, services_named(inventory, name)[0])

    def plan(self, name):
        inventory = self.inventory
        return "\n".join(
            [
                *describe_mounts(self.decisions[name]),
                describe_survival(inventory, name, [services_named(inventory, name)[0]]),
            ]
        )
