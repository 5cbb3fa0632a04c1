"""When a service starts and ends: which others it waits for, and whether it is a one-shot container."""

from __future__ import annotations

import re
from collections.abc import Mapping

from picluster.apps.compose.differences import Difference
from picluster.apps.compose.draft import ServiceDraft, Stack
from picluster.apps.compose.section import Section, parse_compose_duration
from picluster.core.frozen import replace
from picluster.core.model.services import STOP_S
from picluster.inventory.images.known_images import ImageRole, find_known_image
from picluster.inventory.value_reader import quote_value, suggest_option
from picluster.services.containers.install import STOPPING_S
from picluster.services.containers.inventory import RESTART

HEALTHY = "service_healthy"
COMPLETED = "service_completed_successfully"
CONDITIONS = ("service_started", HEALTHY, COMPLETED)
SETUP_JOB_NAME = re.compile(r"(?:^|[^a-z])(?:init|migrat[a-z]+|setup|seed|bootstrap)(?:$|[^a-z])")
"""Names of services that probably exit by themselves."""
LONGEST_STOP_S = 600
ONESHOT_S = 1_800
"""The time limit of a one-shot container. Compose sets none, and a migration can take long on a Pi."""
ONESHOT_ADVICE = "If it exits when its work is done, add oneshot = true to it in the inventory"


def read_dependencies(services: Mapping[str, Section], converted_services: Mapping[str, Section], stack: Stack) -> None:
    """Record in `stack` which services each converted service waits for, and whether for their health or their end.

    `services` are all those of the file. `links` and `volumes_from` count like `depends_on`, where an unknown condition or
    required service is noted as a mistake. Also records whether any converted service has the key `restart`.
    `converted_services` are those that come to the Pis; dependencies on others are dropped.
    """
    stack.has_restart_key = any("restart" in section for section in converted_services.values())
    for name, section in converted_services.items():
        dependencies = [
            link.partition(":")[0] for link in (*section.read_texts("links"), *section.read_texts("volumes_from"))
        ]
        for other, dependency in section.read_sections("depends_on").items():
            dependency.skip("restart")
            if dependency.peek().read_flag("restart"):
                problem = f"it is not restarted when you restart {other} alone"
                stack.notes.add_difference(dependency.path_of("restart"), problem, "Restart the whole app")
            condition = dependency.read_text("condition") or CONDITIONS[0]
            is_required = dependency.read_text("required") != "false"
            if condition not in CONDITIONS:
                fix = suggest_option(condition, CONDITIONS)
                stack.notes.add_mistake(dependency.path_of("condition"), f"{quote_value(condition)} is not a condition", fix)
            elif other not in services and is_required:
                stack.notes.add_mistake(
                    dependency.path, f"the file has no service {quote_value(other)}", suggest_option(other, [*services])
                )
            if condition == HEALTHY:
                stack.awaited_services.add(other)
            elif condition == COMPLETED:
                stack.oneshots.add(other)
            dependencies.append(other)
        stack.dependencies[name] = [
            stack.service_names[other] for other in dict.fromkeys(dependencies) if other in converted_services
        ]


def read_lifecycle(name: str, section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Set in the draft which services it starts after, whether it is one-shot, its restart policy and its stop timeout.

    A one-shot container loses its ports. Only the parts of an app get a restart policy.
    """
    draft.after = tuple(stack.dependencies[name])
    restart = section.read_text("restart")
    if name in stack.oneshots:
        draft.container = replace(draft.container, oneshot=True)
        draft.start_s = ONESHOT_S
        if draft.ports:
            section.notes.add_unsupported(
                section.path_of("ports"), "a one-shot container cannot publish ports", "Delete them"
            )
            draft.ports.clear()
        section.notes.add_documented_difference(section.path, Difference.JOBS_RUN_AGAIN)
    elif stack.target.is_app:
        _read_restart_policy(name, section, draft, stack)
    elif restart is not None and re.match(r"no$|on-failure|false", restart):
        section.notes.add_difference(
            section.path_of("restart"), "picluster restarts a service whenever it exits", ONESHOT_ADVICE
        )
    elif restart is None and _is_likely_to_exit(name, section, stack):
        section.notes.add_difference(
            section.path, "it has no restart policy, but picluster restarts it whenever it exits", ONESHOT_ADVICE
        )
    else:
        section.mark_unneeded("restart")
    if text := section.read_text("stop_grace_period"):
        if (grace_s := parse_compose_duration(text)) is None:
            section.notes.add_mistake(
                section.path_of("stop_grace_period"), "this is not a duration", 'Use a value such as "30s"'
            )
        else:
            stop_s = round(grace_s) + STOPPING_S
            if stop_s > LONGEST_STOP_S:
                problem = f"a stop may take at most {LONGEST_STOP_S} s"
                section.notes.add_difference(section.path_of("stop_grace_period"), problem, "It is killed after that")
            draft.stop_s = min(
                LONGEST_STOP_S, stop_s + (stop_s == STOP_S)
            )  # exactly STOP_S would mean Docker's default time


def _read_restart_policy(name: str, section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Set the draft's restart policy from the key `restart`. Without it, servers always restart and others after a
    failure."""
    written_policy = _read_swarm_policy(section) or (section.read_text("restart") or "").lower()
    policy = {"unless-stopped": "always", "false": "no", "on-failure:0": "on-failure"}.get(written_policy, written_policy)
    if written_policy and not RESTART.fullmatch(policy):
        fix = suggest_option(written_policy, ("no", "always", "unless-stopped", "on-failure"))
        section.notes.add_mistake(section.path_of("restart"), f"{quote_value(written_policy)} is not a policy", fix)
    elif not written_policy:
        is_server = (
            bool(draft.ports or draft.host_network) or name in stack.network_owners or name in stack.network_owners.values()
        )
        policy = "always" if is_server else "on-failure"
        if _is_likely_to_exit(name, section, stack):
            section.notes.add_documented_difference(section.path, Difference.NO_RESTART_KEY)
    if policy != "always":
        draft.restart = policy
        is_known_server = name in stack.awaited_services or find_known_image(draft.image).role is not ImageRole.APP
        if policy == "no" and not (draft.ports or draft.host_network or is_known_server):
            section.notes.add_documented_difference(section.path_of("restart"), Difference.JOBS_RUN_AGAIN)


def _read_swarm_policy(section: Section) -> str:
    """Return `deploy.restart_policy`, which Compose prefers, as a value of `restart`; or "" if there is none."""
    deploy = section.peek().read_section("deploy").read_section("restart_policy")
    condition = deploy.read_text("condition") or ""
    attempts = deploy.read_text("max_attempts") or ""
    on_failure = f"on-failure:{attempts}" if RESTART.fullmatch(f"on-failure:{attempts}") else "on-failure"
    return {"none": "no", "any": "always", "on-failure": on_failure}.get(condition, "")


def _is_likely_to_exit(name: str, section: Section, stack: Stack) -> bool:
    """Guess whether a service without `restart` is a job that ends by itself.

    Many files have no `restart` at all, so its absence alone says little.
    """
    return (
        "ports" not in section
        and name not in stack.awaited_services
        and (stack.has_restart_key or bool(SETUP_JOB_NAME.search(name.lower())))
    )
