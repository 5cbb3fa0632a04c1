"""The step of the nightly run that gives apps their new images, by the rollout of `picluster up`."""

from __future__ import annotations

import math
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from http import HTTPStatus
from pathlib import Path

from picluster.backup.requests import BackUp
from picluster.cards.system.downloads import RefusedError
from picluster.controller.plan.preflight import TIMES_UNPACKED
from picluster.core.model.services import Service
from picluster.core.texts.amounts import join_with_and
from picluster.errors import ImageError, PiclusterError
from picluster.inventory.groups import group_of
from picluster.inventory.images.builds import is_built_image
from picluster.nightly.commands.app_plan import Images, InstalledApp
from picluster.nightly.commands.session import WHO, HeldBackError, Night
from picluster.nightly.places import CACHE, OBSTACLES
from picluster.nightly.rules.images import (
    MOST_ATTEMPTS,
    Sighting,
    describe_new_image,
    find_image_obstacle,
    is_due,
    record_sighting,
    shorten_reference,
)
from picluster.nightly.rules.report import NoteKind
from picluster.nightly.system.downloads import delete_downloads, measure_room_for_downloads
from picluster.nightly.system.records import read_record
from picluster.provision.facts import FactsQuery
from picluster.provision.node_context import NodeImage
from picluster.provision.nodes.node_client import apply_steps, label_steps
from picluster.provision.plan import Change, Plan
from picluster.provision.remote.steps.images import RemoveImages
from picluster.provision.remote.steps.system import Run, WriteStamp
from picluster.provision.versions import NIGHTLY_IMAGES, STAMPS
from picluster.services.commands.rollback import new_update_id
from picluster.services.containers import nightly_images
from picluster.services.containers.image import DIGEST, Reference
from picluster.services.containers.image_choice import ContainerImages
from picluster.services.containers.nightly_images import NightlyImage
from picluster.services.system.image_registry import ImageRegistry
from picluster.services.updates.deployment import Deployment
from picluster.services.updates.rollout import Rollout, UpdateOutcome
from picluster.services.updates.update import UpdateContext

STEPS_S = 1_800.0
ADVICE = "To update it yourself: picluster update {0} && picluster up {0}"
CLEAN_UP = Change("services", "old images", "", (RemoveImages(), Run("rm", "-f", f"{STAMPS}/images")))
"""Without that stamp, which covers the images of all apps, the next `up` finds no removal due."""


class AppUpdates:
    def __init__(self, night: Night) -> None:
        self._night = night
        self._registry = ImageRegistry(Path(CACHE))
        self._rollout = Rollout(night.pool, night.inventory, WHO, time.sleep, is_unattended=True, is_watched=True)
        """The run reports an undo in its own message. The nodes send one only if the run has died."""
        self._sightings: dict[str, Sighting] = {}
        """Those that the registries have confirmed tonight."""
        self._record: dict[str, NightlyImage] = {}
        self._stamps: dict[str, str] = {}
        """The text of that record on each node."""

    def look_up_tags(self) -> None:
        night = self._night
        for app in night.settings.apps:
            for reference in dict.fromkeys(one.container.image for one in self._list_parts(app) if one.container):
                if is_built_image(reference):
                    night.note(
                        NoteKind.SKIPPED, app, f"{app} has an image that is built from source, which only `up` updates"
                    )
                elif "@" not in reference and (digest := self._look_up_tag(app, reference)):
                    self._sightings[reference] = record_sighting(night.memory.sightings.get(reference), digest, time.time())
        in_use = {service.container.image for service in night.inventory.services if service.container}
        earlier = {reference: one for reference, one in night.memory.sightings.items() if reference in in_use}
        night.remember(sightings=earlier | self._sightings)

    def _look_up_tag(self, app: str, reference: str) -> str:
        try:
            with suppress(RefusedError):  # some registries answer only GET
                if DIGEST.fullmatch(digest := self._registry.fetch_tag_digest(Reference.read(reference))):
                    return digest
            return self._open_images({}).fetch_latest_digest(reference)
        except ImageError as error:
            subject = f"{shorten_reference(reference)} of {app}"
            if isinstance(error, RefusedError) and error.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
                self._night.note(NoteKind.SKIPPED, app, f"{subject} needs a login, which the Pis lack. {ADVICE.format(app)}")
            else:
                self._night.note(NoteKind.HELD, reference, f"{subject} cannot be looked up: {error}")
            return ""

    def finish_interrupted(self) -> None:
        """Give all nodes of an app the images that have passed their trial in an earlier run."""
        night = self._night
        night.give_way_to_owner()
        question = FactsQuery(stamps=(NIGHTLY_IMAGES,))
        self._stamps = {
            node.name: night.ask_facts(node.name, question).stamps.get(NIGHTLY_IMAGES, "") for node in night.nodes
        }
        self._record = nightly_images.merge_records(self._stamps.values())
        apps = list(self._list_running_apps())
        if sum(self._rollout.await_open_updates(installed.facts) for _, installed in apps):
            apps = list(self._list_running_apps())
        for app, installed in apps:
            self._record_running_images(installed)
            digests = {
                reference: digest
                for reference, digest in installed.get_digests().items()
                if digest in self._record.get(reference, NightlyImage()).offered and installed.is_any_node_behind(reference)
            }
            if digests:
                night.begin_step(f"the rest of the update of {app}")
                try:
                    failure = self._roll_out(self._prepare(installed, digests)).failure
                except PiclusterError as error:
                    failure = str(error)
                kind = NoteKind.FAILED if failure else NoteKind.INSTALLED
                night.note(
                    kind, app, f"The interrupted update of {app} {f'is unfinished: {failure}' if failure else 'is complete'}"
                )

    def install_due_images(self) -> None:
        for app in self._night.settings.apps:
            self._night.require_safe_cluster()
            for _, installed in self._list_running_apps(app):
                try:
                    self._update_app(app, installed)
                except HeldBackError:
                    raise
                except PiclusterError as error:
                    self._night.note(NoteKind.HELD, app, f"{app} was not updated because {error}")
                delete_downloads()

    def _list_parts(self, app: str) -> list[Service]:
        return [service for service in self._night.inventory.services if service.app == app]

    def _list_running_apps(self, only: str = "") -> Iterator[tuple[str, InstalledApp]]:
        """An app of which the owner has stopped any container is left alone."""
        night = self._night
        for app in [only] if only else night.settings.apps:
            group = group_of(night.inventory.services, self._list_parts(app)[0].name)
            if (holder := self._find_holder(app)) and all(service.container for service in group.services):
                yield app, InstalledApp(night, group, holder)

    def _find_holder(self, app: str) -> str:
        views = [view for view in self._night.fetch_snapshot().services if view.app_name == app]
        return "" if any(view.stopped for view in views) else next((node for view in views for node in view.runs_on), "")

    def _update_app(self, app: str, installed: InstalledApp) -> None:
        night = self._night
        digests, names = self._choose_images(app, installed)
        if not digests:
            return
        night.begin_step(f"the download for {app}")
        deployment = self._prepare(installed, digests)
        night.require_safe_cluster()
        night.begin_step(f"the update of {app}")
        report = night.ask(self._find_holder(app) or min(installed.facts), BackUp([app]), math.inf)
        if not report.results or report.damage or any(result["failure"] for result in report.results):
            raise PiclusterError(f"its backup has failed. See why: picluster backup {app}")
        for reference, digest in digests.items():
            self._record[reference] = self._record.get(reference, NightlyImage()).add_offer(digest)
        self._store_record()
        attempts = night.memory.attempts
        night.remember(attempts={**attempts, **{digest: attempts.get(digest, 0) + 1 for digest in digests.values()}})
        outcome = self._roll_out(deployment)
        subject = f"the new {join_with_and(names)}"
        if outcome.is_undone:
            night.remember(attempts={**attempts, **dict.fromkeys(digests.values(), MOST_ATTEMPTS)})
            print(outcome.failure)
            kind = NoteKind.FAILED if outcome.is_down else NoteKind.UNDONE
            reason = outcome.failure.partition("\n")[0]
            state = "The earlier version does not work either" if outcome.is_down else "It is not tried again"
            night.note(kind, app, f"{reason}. That was {subject}. {state}")
        elif not outcome.is_tried:
            night.remember(attempts=attempts)
            night.note(
                NoteKind.SKIPPED, app, f"{app} did not get {subject}: {'; '.join(outcome.notes)}. {ADVICE.format(app)}"
            )
        elif outcome.failure:
            night.note(NoteKind.FAILED, app, outcome.failure)
        else:
            night.remember(attempts=attempts)
            night.note(NoteKind.INSTALLED, app, f"{app} has {subject}")
        for _, updated in self._list_running_apps(app):
            self._record_running_images(updated)

    def _choose_images(self, app: str, installed: InstalledApp) -> tuple[dict[str, str], list[str]]:
        """Return the digests to install by reference, and what messages call them. Note those that are skipped."""
        night = self._night
        app_obstacle = (read_record(dict[str, str], OBSTACLES) or {}).get(app, "the last `picluster up` has not finished")
        digests = {}
        names = []
        for reference, running in installed.get_digests().items():
            sighting = self._sightings.get(reference)
            earlier = installed.list_earlier_images(reference)
            if not (sighting and running and is_due(sighting, running, earlier, night.memory.attempts, time.time())):
                continue
            old = installed.fetch_configuration(reference)
            new = self._registry.fetch_configuration(Reference.read(reference), sighting.digest)
            name = describe_new_image(reference, old, new)
            if obstacle := app_obstacle or find_image_obstacle(night.inventory, app, reference, old, new):
                night.note(NoteKind.SKIPPED, app, f"{app} did not get the new {name}: {obstacle}. {ADVICE.format(app)}")
            else:
                digests[reference] = sighting.digest
                names.append(name)
        return digests, names

    def _open_images(self, digests: Mapping[str, str]) -> ContainerImages:
        return ContainerImages(self._registry, dict(digests), lambda _notes: None, print)

    def _prepare(self, installed: InstalledApp, digests: Mapping[str, str]) -> Deployment:
        """Plan the update to these images, and download them."""
        images = self._open_images(digests)
        by_node: dict[str, Images] = {}
        for node, facts in installed.facts.items():
            by_node[node] = {reference: images.resolve_pinned_image(reference, facts) for reference in digests}
        _require_room([image for one in by_node.values() for image in one.values()])
        deployment = installed.plan(by_node)
        images.fetch(Plan(deployment.nodes))
        return deployment

    def _roll_out(self, deployment: Deployment) -> UpdateOutcome:
        rollout = self._rollout
        self._night.expect_recovery()
        plans = {plan.node: deployment.plan_preparation(plan) for plan in deployment.nodes}
        emit = self._night.pool.prompts.emit
        rollout.run_on_nodes(
            plans,
            lambda node, shell: apply_steps(shell, node.name, label_steps(plans[node.name].changes), (), WHO, emit),
            STEPS_S,
        )
        [outcome] = deployment.carry_out(UpdateContext(rollout, new_update_id()), plans).endings
        rollout.try_on_nodes(plans, lambda node, shell: rollout.apply(node, shell, [CLEAN_UP]))
        return outcome

    def _record_running_images(self, installed: InstalledApp) -> None:
        for reference, digest in installed.get_digests().items():
            if image := self._record.get(reference):
                earlier = installed.list_earlier_images(reference)
                is_own = digest in image.offered
                self._record[reference] = replace(image, running=digest if is_own else "", earlier=earlier if is_own else ())
        self._store_record()

    def _store_record(self) -> None:
        """All nodes get it, since any of them may be the one that is left after a disaster."""
        text = nightly_images.format_record(self._record) if self._record else ""
        change = Change("services", "the list of nightly images", "", (WriteStamp(NIGHTLY_IMAGES, text),))
        outdated = [name for name, stamp in self._stamps.items() if text and stamp != text]
        self._rollout.run_on_nodes(outdated, lambda node, shell: self._rollout.apply(node, shell, [change]))
        self._stamps |= dict.fromkeys(outdated, text)


def _require_room(images: list[NodeImage]) -> None:
    """This node stores the download, and may then receive and unpack it like any other."""
    size = sum({part.digest: part.size for image in images for part in image.parts}.values())
    if measure_room_for_downloads() < (TIMES_UNPACKED + 1) * size:
        raise PiclusterError("the card of the Pi in charge is too full for the download")
