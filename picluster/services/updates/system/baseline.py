"""What has worked on this node before a trial, and so has to work afterwards."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from picluster.core.conditions.working import compare_containers, observe_containers
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import Service
from picluster.services.health.home_pages import WorkingPage
from picluster.services.updates.system.agent_calls import fetch_service_views, renew_hold_and_check_lease, restart_services
from picluster.services.updates.system.units import StartProgress, create_trials, has_broken_page, watch_trials
from picluster.services.updates.trial import Trial


@frozen_dataclass
class Baseline:
    running: Sequence[Service]
    """The update's services in their installed version."""
    bystanders: Sequence[Service]
    """The app's other containers that work."""
    pages: Sequence[WorkingPage]

    def create_trials(
        self, services: Sequence[Service], progress: StartProgress, max_watch_s: float | None, *, restarts: bool
    ) -> dict[str, Trial]:
        return create_trials(
            services, progress, max_watch_s, restarts=restarts, running=self.running, working_pages=self.pages
        )

    def create_undo_trials(self, earlier: Sequence[Service], progress: StartProgress) -> dict[str, Trial]:
        ports = {service.name: service.ports for service in self.running}
        installed = [replace(service, ports=ports.get(service.name, service.ports)) for service in earlier]
        return create_trials(installed, progress, 0, working_pages=self.pages)

    def judge_bystanders(self, services: Sequence[Service]) -> tuple[str, str]:
        """Check that the bystanders still work. Return a failed unit and why, or two empty strings.

        A broken one first gets a restart, since it may only have lost its connection to one of the restarted `services`.
        """
        before = {service.name: True for service in self.bystanders}
        now = observe_containers(view for view in ((before and fetch_service_views()) or ()) if view.name in before)
        comparison = compare_containers(before, now)
        broken = [part for part in self.bystanders if part.name in comparison.broken or has_broken_page(part, self.pages)]
        unobserved = [part for part in self.bystanders if part.name in comparison.unobserved and part not in broken]
        if not broken and not unobserved:
            return "", ""
        create = partial(create_trials, progress=StartProgress(lambda _text: None, ()), working_pages=self.pages)
        trials = create(broken, max_watch_s=None) | create(unobserved, max_watch_s=0, restarts=False)
        for service in broken:
            trials[service.unit].crashes_allowed = 1  # it may end once more before its restart
        restart_services(broken)
        return watch_trials(trials, None, partial(renew_hold_and_check_lease, services))
