"""An owner's folder, and `up` for model nodes: with the real readers, secrets, planner and order of updates."""

import hashlib
import json
from dataclasses import replace
from types import SimpleNamespace

from picluster.controller.cluster.installed_files import InstalledFiles
from picluster.controller.cluster.installed_inventory import InstalledServices
from picluster.controller.plan.applying import split_off_rolling_changes
from picluster.controller.plan.commands.node_material import prepare_material
from picluster.controller.plan.desired_state import build_fact_question
from picluster.controller.plan.node_planner import build_follow_up_question, build_node_plan
from picluster.core.system.files import create_file
from picluster.failover.wire import Keyring
from picluster.inventory.files import read_for_nodes
from picluster.notifications.commands.stored_settings import save_notify_settings
from picluster.notifications.settings import Kind, Receiver, Settings
from picluster.provision.node_context import NodeImage
from picluster.provision.plan import Plan
from picluster.provision.remote.steps.files import Restore, Write
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.secrets import make_secrets, open_secrets
from picluster.provision.ssh.keys import make_key_pair
from picluster.provision.versions import OFFERED_SUFFIX
from picluster.services.containers.install import image_link_path
from picluster.services.updates.items import FileItem, ImageItem, StampItem
from picluster.services.updates.planner import UpdatePlanner
from picluster.services.updates.update import UpdateContext
from tests.controller.keys.model_node import ModelNode
from tests.provision.example_nodes import BOOKWORM, DEBIAN_PC, MATERIAL, NOW_S, TRIXIE

CARDS = {"pi1": TRIXIE, "pi2": BOOKWORM, "pi3": DEBIAN_PC}


def format_toml(table, path=()):
    lines = [f"[{'.'.join(map(json.dumps, path))}]\n"] if path else []
    lines += [f"{json.dumps(key)} = {json.dumps(value)}\n" for key, value in table.items() if not isinstance(value, dict)]
    return "".join([*lines, *(format_toml(value, (*path, key)) for key, value in table.items() if isinstance(value, dict))])


def make_cards():
    return {name: ModelNode(name, facts) for name, facts in CARDS.items()}


def make_image(reference):
    number = hashlib.sha256(reference.encode()).hexdigest()
    digest = hashlib.sha256(number.encode()).hexdigest()
    return NodeImage(reference, number, number.encode(), digest, (), health=("true",), release=digest)


class Edition:
    """One inventory, with all that the controller has for it."""

    def __init__(self, path, services=None, files=None):
        """`services` and `files` are what the Pis have in place of the owner's edits."""
        files = files or InstalledFiles()
        self.inventory, content = (services or InstalledServices()).merge_into(*read_for_nodes(path))
        session = SimpleNamespace(path=path, secrets=open_secrets(path))
        material = prepare_material(
            session, self.inventory, content, lambda _text: None, dry_run=False, fallback=files.contents
        )
        material = files.merge_into(material)
        self._questions = {node.name: build_fact_question(self.inventory, node, material) for node in self.inventory.nodes}
        references = (service.container.image for service in self.inventory.services if service.container)
        images = {reference: make_image(reference) for reference in references}
        self._material = replace(material, wheels=MATERIAL.wheels, software=MATERIAL.software, images=images)

    def survey(self, nodes):
        """Returns the plans, and the facts by node."""
        plans = []
        facts = {}
        for node in self.inventory.nodes:
            question = self._questions[node.name]
            facts[node.name] = nodes[node.name].answer(question)
            plan = self._plan(node, facts[node.name], question)
            if plan.problem and (
                question := build_follow_up_question(self.inventory, node, self._material, facts[node.name], question)
            ):
                facts[node.name] = nodes[node.name].answer(question)
                plan = self._plan(node, facts[node.name], question)
            assert not plan.problem, f"{node.name}: {plan.problem}"
            plans.append(plan)
        return plans, facts

    def _plan(self, node, facts, question):
        return build_node_plan(self.inventory, node, self._material, facts, now_s=NOW_S, asked=question)


class Home:
    """The folder. It remembers each edition, and the fresh cards that were set up with it."""

    def __init__(self, folder, files, secrets):
        self._path = folder / "home.toml"
        self._editions = {}
        self._fresh = {}
        make_secrets(self._path, list(CARDS), Keyring.fresh, make_key_pair, create_file)
        receiver = Receiver("phone", Kind.NTFY, "1", "https://ntfy.example.org/home")
        save_notify_settings(self._path, Settings("ab" * 32, (receiver,)))
        for place, texts in ((folder, files), (folder / "home.secrets", secrets)):
            for name, text in texts.items():
                (place / name).parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                create_file(place / name, text, 0o600)

    def read(self, settings):
        """Raises PiclusterError."""
        if (text := format_toml(settings)) not in self._editions:
            self._path.write_text(text)
            self._editions[text] = Edition(self._path)
        return self._editions[text]

    def set_up_fresh_cards(self, edition):
        if edition not in self._fresh:
            nodes = make_cards()
            run_up(edition, nodes)
            self._fresh[edition] = nodes
        return {name: node.copy() for name, node in self._fresh[edition].items()}


def run_up(edition, nodes, *, undoes=True):
    """One `up`, after which nothing may be left to do. Without `undoes`, no service gets a trial, as after a stop."""
    plans, facts = edition.survey(nodes)
    if undoes:
        deployment = UpdatePlanner(edition.inventory.services).plan(plans, facts)
        _apply(map(deployment.plan_preparation, deployment.nodes), nodes)
        result = deployment.carry_out(UpdateContext(ModelRollout(nodes), "update"), list(nodes))
        if result.awaiting_inventory:
            apply_parts(edition, nodes, ["agent"])
    else:
        _apply(plans, nodes)
    for node in nodes.values():
        node.run_executor()
    plans, _ = edition.survey(nodes)
    left = [f"{plan.node}: {change.what} {change.reason}" for plan in plans for change in plan.changes if change.steps]
    assert not left, f"a second up has changes: {left}"
    outdated = [line for node in nodes.values() for line in node.list_outdated_units()]
    assert not outdated, outdated


def apply_parts(edition, nodes, parts):
    """As `up --only`."""
    _apply(Plan(tuple(edition.survey(nodes)[0])).limit_to_parts(parts).nodes, nodes)


def _apply(plans, nodes):
    for plan in plans:
        node = nodes[plan.node]
        for changes in split_off_rolling_changes(plan.changes) if node.agent_inventory else (plan.changes,):
            node.apply(changes)


class ModelRollout:
    """Each trial succeeds."""

    def __init__(self, nodes):
        self._nodes = nodes

    def update(self, group, offers, outcome, **_options):
        for name, offer in offers.items():
            node = self._nodes[name]
            for item in offer.new:
                self._put_item(node, item)
            for service in (service for service in group.services if service.unit in node.running):
                if not offer.reloads or service.name in offer.changed:
                    node.do(ChangeUnit(service.unit, state="reloaded" if offer.reloads else "restarted"))
            outcome.updated.append(name)

    @staticmethod
    def _put_item(node, item):
        match item:
            case FileItem(path, None):
                node.do(Restore(path))
            case FileItem(path, content, mode, owner):
                node.do(Write(path, content, mode, owner))
            case StampItem(name, value):
                node.do(WriteStamp(name, value))
            case ImageItem(service):
                node.link_image(service, node.links[image_link_path(service + OFFERED_SUFFIX)].rpartition("/")[2])
                node.link_image(service + OFFERED_SUFFIX, None)

    def try_on_nodes(self, names, task):
        for name in names:
            task(self._nodes[name], None)
        return {}

    def apply(self, node, _shell, changes):
        node.apply(changes)
