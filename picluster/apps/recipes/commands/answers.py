"""The answers for a recipe of a service: by `--set`, from the inventory, from a person, or as proposed."""

from __future__ import annotations

import base64
import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from picluster.apps.recipes.question import (
    ADAPTER,
    FREE_ADDRESS,
    NODE,
    NODES,
    PASSWORD,
    RANGE,
    ZONE,
    RecipeQuestion,
    find_answer_in_inventory,
    guess_zigbee_adapter,
    list_member_names,
)
from picluster.apps.recipes.recipe import FilledRecipe, ServiceRecipe, append_recipe_sections
from picluster.core.console.dialogue import ask_at_terminal, show_message
from picluster.core.console.options import DryRunOption, flag, repeated
from picluster.core.model.inventory import Inventory
from picluster.core.placement import choose_data_nodes, estimate_loads, rank_nodes
from picluster.core.portable.console import has_keyboard
from picluster.core.portable.permissions import is_private, suggest_make_private_command
from picluster.core.secret_files import decode_password_file
from picluster.core.system.time_zones import time_zone
from picluster.discovery.system.free_address import find_free_floating_address
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory import load
from picluster.inventory.toml.writer import write_section
from picluster.services.name_service.dhcp import propose_dhcp_range
from picluster.services.outgoing.private_files import OWN_SECRETS

USUAL_ADDRESS = "web"
"""The name of the floating address that the sites use by default."""


MOST_TRIES = 5
PASSWORD_BYTES = 10
"""The random bytes of a generated password, which make sixteen letters and digits."""


def _parse_answer(text: str) -> tuple[str, str]:
    """Split the `NAME=ANSWER` of `--set` into the name and the answer."""
    name, _, answer = text.partition("=")
    return name, answer


class AnswerOptions(DryRunOption):
    """Answers the questions of a recipe or an app in advance."""

    answers: tuple[tuple[str, str], ...] = repeated(
        "--set",
        parse=_parse_answer,
        metavar="NAME=ANSWER",
        help="answer a question in advance, as in address=192.168.1.60; may be repeated",
    )
    yes: bool = flag("-y", "--yes", help="ask no questions, and accept the proposed answers")


def collect_answers(
    recipe: ServiceRecipe,
    inventory: Inventory,
    secrets: Path,
    preset_answers: Mapping[str, str],
    *,
    asks: bool,
    roomy_nodes: Collection[str] = (),
) -> Mapping[str, str]:
    """Return the answer to each applicable question of the recipe by name: preset, taken from the inventory, typed, or the
    default.

    With `asks`, open questions are asked at the terminal. A password is read from the folder `secrets`, typed or generated.
    Raises PiclusterError if an answer is wrong, or nobody can answer. `preset_answers` are the values of `--set`, whose
    questions are not asked. One for a password, or for an unknown or inapplicable question, is an error. Only `roomy_nodes`
    are proposed for a third copy of the data.
    """
    _check_preset_names(recipe, preset_answers, secrets)
    terminal = asks and has_keyboard()
    answers: dict[str, str] = {}
    for question in recipe.questions:
        if not question.is_applicable(answers):
            if question.name in preset_answers:
                earlier_question, _, beginning = question.when.partition("=")
                raise PiclusterError(
                    f"--set {question.name}: this applies only if {earlier_question} starts with {beginning}"
                )
            continue
        if question.kind == PASSWORD:
            answers[question.name] = _read_or_choose_password(question, secrets / question.secret, terminal=terminal)
            continue
        settled_answer = preset_answers.get(question.name) or find_answer_in_inventory(question, inventory)
        if question.kind == NODE and not settled_answer:
            settled_answer = "".join(_list_chosen_nodes(recipe, preset_answers, NODES)[:1])
        first_nodes = _list_chosen_nodes(recipe, answers, NODE) if question.kind == NODES else []
        detected_adapter = guess_zigbee_adapter(answers.get("stick", "")) if question.kind == ADAPTER else ""
        proposal = settled_answer or detected_adapter or propose_answer(question, inventory, first_nodes, roomy_nodes)
        if terminal and not settled_answer:
            proposal = ask_until_valid(question, proposal, list_member_names(inventory))
        elif problem := question.find_answer_problem(proposal, list_member_names(inventory)):
            raise PiclusterError(f"{question.words}: {problem}. Add --set {question.name}=…")
        elif asks and not settled_answer:
            raise PiclusterError(
                f"cannot prompt without a terminal. Add --set {question.name}={proposal!r}, or --yes to accept all defaults"
            )
        # A new volume begins on its first node.
        answers[question.name] = (
            " ".join(dict.fromkeys((*first_nodes, *_split_names(proposal)))) if first_nodes else proposal
        )
    return answers


def _list_chosen_nodes(recipe: ServiceRecipe, answers: Mapping[str, str], kind: str) -> list[str]:
    return _split_names(" ".join(answers.get(question.name, "") for question in recipe.questions if question.kind == kind))


def _split_names(answer: str) -> list[str]:
    return answer.replace(",", " ").split()


def _check_preset_names(recipe: ServiceRecipe, preset_answers: Mapping[str, str], secrets: Path) -> None:
    """Raise PiclusterError if `--set` names a question that the recipe does not have, or a password.

    `preset_answers` has the values of `--set` by question. `secrets` is the folder that the message recommends for a
    password.
    """
    questions = {question.name: question for question in recipe.questions}
    settable_names = ", ".join(name for name, question in questions.items() if question.kind != PASSWORD)
    for name in preset_answers:
        if name not in questions:
            raise PiclusterError(f"--set {name}: unknown setting. {recipe.key} accepts {settable_names or 'none'}")
        if questions[name].kind == PASSWORD:
            problem = "other users could see a password on the command line"
            raise PiclusterError(f"--set {name}: {problem}. Put it in {secrets / questions[name].secret} (chmod 600)")


def propose_answer(
    question: RecipeQuestion, inventory: Inventory, first_nodes: Sequence[str] = (), roomy_nodes: Collection[str] = ()
) -> str:
    """Return the default answer to a question, such as a free address or the least loaded nodes; "" if there is none.

    A service that is tied to `first_nodes` gains nothing from a third copy.
    """
    if question.kind == FREE_ADDRESS:
        return find_free_floating_address(inventory)
    if question.kind in (NODE, NODES):
        nodes = list(dict.fromkeys((*first_nodes, *rank_nodes(estimate_loads(inventory, {})))))
        nodes = choose_data_nodes(inventory, nodes, () if first_nodes else roomy_nodes)
        return " ".join(nodes[:1] if question.kind == NODE else nodes)
    if question.kind == ZONE:
        return time_zone() or "UTC"
    return propose_dhcp_range(inventory) if question.kind == RANGE else question.proposal


def ask_until_valid(question: RecipeQuestion, proposal: str, nodes: Sequence[str]) -> str:
    """Ask a question at the terminal until the answer is valid, and return it. Raises PiclusterError after `MOST_TRIES`.

    `proposal` is the default, which is shown in brackets and taken for an empty answer. The problem with each wrong answer
    is printed.
    """
    problem = ""
    for _ in range(MOST_TRIES):
        answer = ask_at_terminal(f"{question.words}{f' [{proposal}]' if proposal else ''}: ", secret=False) or proposal
        problem = question.find_answer_problem(answer, nodes)
        if not problem:
            return answer
        show_message(f"  {problem}")
    raise PiclusterError(f"{question.words}: {problem}")


def _read_or_choose_password(question: RecipeQuestion, path: Path, *, terminal: bool) -> str:
    """Return the password in the file at `path`, or a typed or generated one if there is no such file.

    The owner is asked only if `terminal` is set. Nothing is written. Raises PiclusterError if there is no valid password, or
    if the file is a secret of picluster itself.
    """
    return (
        _read_password_file(path)
        if path.exists() and path.name not in OWN_SECRETS
        else choose_new_password(question, path, terminal=terminal)
    )


def choose_new_password(question: RecipeQuestion, path: Path, *, terminal: bool) -> str:
    """Ask for a password without echo if `terminal` is set, and return it. Without an answer, generate one, unless it has to
    be that of another program.

    `path` is its future file, but nothing is written. Raises PiclusterError if there is no valid password, or if that file
    is a secret of picluster itself.
    """
    if path.name in OWN_SECRETS:
        raise PiclusterError(f"{path.name} is one of picluster's own secrets, which recipes cannot read")
    generated_password = "" if question.service else base64.b32encode(os.urandom(PASSWORD_BYTES)).decode().lower()
    if terminal:
        answer = (
            ask_at_terminal(f"{question.words}{' [Enter: generate one]' if generated_password else ''}: ", secret=True)
            or generated_password
        )
    else:
        answer = generated_password
    if problem := question.find_answer_problem(answer):
        raise PiclusterError(f"{question.words}: {problem}. Put it in {path} (chmod 600)")
    return answer


def _read_password_file(path: Path) -> str:
    """Return the password in a file. Raises PiclusterError if it cannot be read, or if other users may read it."""
    try:
        if not is_private(path):
            raise PiclusterError(f"{path} is readable by other users. Run: {suggest_make_private_command(path)}")
        return decode_password_file(path.read_bytes(), str(path))
    except OSError as error:
        raise PiclusterError(f"{path} cannot be read: {error.strerror}") from error


def settle_sites_address(text: str, source: str, filled: FilledRecipe) -> FilledRecipe:
    """Return the recipe with the sections that its site needs as the first one of the inventory `text`.

    If no floating address suits, a free one is added. One that is not the usual address is named in `[sites]`, because the
    choice would become unclear with the next recipe that brings an address.
    """
    inventory = load(text, source)
    if "\n[sites." not in f"\n{filled.inventory}" or _find_sites_address(inventory):
        return filled
    sections = []
    try:
        name = _find_sites_address(load(append_recipe_sections(text, source, filled), source)) or USUAL_ADDRESS
    except InventoryError as error:
        lacks_address = any(mistake.key == "sites.address" for mistake in error.mistakes)
        if not lacks_address or not (address := find_free_floating_address(inventory)):
            raise
        name = "sites" if inventory.configuration.find_address(USUAL_ADDRESS) else USUAL_ADDRESS
        sections.append(write_section(("addresses", name), {"address": address}))
    if name != USUAL_ADDRESS:
        sections.append(write_section(("sites",), {"address": name}))
    return replace(filled, inventory="\n".join([*sections, filled.inventory]))


def _find_sites_address(inventory: Inventory) -> str | None:
    return next((service.address for service in inventory.services if service.answers_at), None)
