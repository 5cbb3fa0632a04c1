"""`picluster services import`: the services of a Docker Compose file, written into the inventory."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from picluster.apps.commands.first_backup import add_first_backup
from picluster.apps.compose.conversion import ConvertedProject, propose_stack_name
from picluster.apps.compose.draft import ConversionTarget, Volume, choose_first_address
from picluster.apps.compose.inventory_text import format_imported_sections
from picluster.apps.compose.project import ComposeProject, find_compose_file
from picluster.apps.recipes.commands.answers import AnswerOptions, collect_answers
from picluster.apps.recipes.commands.files import create_secrets_and_files
from picluster.apps.recipes.question import FREE_ADDRESS, NODE, RecipeQuestion, list_member_names
from picluster.apps.recipes.recipe import FilledRecipe, ServiceRecipe, append_recipe_sections
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.console.options import JsonOption, word
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.system.files import create_file, replace_file
from picluster.core.texts.layout import format_table
from picluster.errors import Mistake, PiclusterError
from picluster.inventory import load
from picluster.inventory.commands.inventory_option import InventoryOption, find_inventory, format_up_command
from picluster.inventory.files import InventoryFolder, read_document
from picluster.inventory.images.known_images import program_of
from picluster.inventory.survival import describe_survival
from picluster.inventory.toml.editor import TomlEditor
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml
from picluster.provision.secrets import locate_secrets

NOT_CARRIED_OVER = "Not carried over:"
DIFFERENT = "Different from now on:"
NOT_NEEDED = "Not needed here:"


class ImportOptions(InventoryOption, AnswerOptions, JsonOption):
    file: Path = word(
        "FILE", parse=Path, default=Path(), help="the Compose file to import, or its folder (default: the current folder)"
    )


def run(options: ImportOptions) -> int:
    """Convert a Compose file into service sections, write them with their files and secrets, and print a report.

    The owner may be asked for name, address and node. The sections and files of an earlier import are replaced, and the old
    inventory is kept as a backup. A dry run only prints the sections and notes, or with `--json` the report of a real run.
    """
    project = ComposeProject(find_compose_file(options.file))
    path = find_inventory(options.inventory)
    document = read_document(path)
    inventory = load(document.text, str(path))
    asks = not (options.yes or options.json or options.dry_run)
    answers = _collect_import_answers(project, inventory, path, dict(options.answers), asks=asks)
    node = answers.get("node", list_member_names(inventory)[0])
    address, is_new = resolve_floating_address(inventory, answers, str(path))
    replaced = (
        _find_earlier_import_at_address(project, inventory, path, answers["name"]) if address == answers["name"] else []
    )
    editor = TomlEditor(document.text)
    for service in replaced:
        editor.remove_path(("services", service.name))
    other_services = [service for service in inventory.services if service not in replaced]
    target = replace(_build_target(answers, node, address, other_services), subnet=inventory.subnet)
    imported = project.convert_to_services(target, path)
    existing_volumes = parse_toml(normalize_toml_text(document.text), str(path)).get("volumes", {})
    text = format_imported_sections(imported, address, node, answers["address"] if is_new else "", existing_volumes)
    new_text, backup_lines = add_first_backup(path, document.text, append_checked_sections(editor.text, str(path), text))
    new_inventory = load(new_text, str(path))
    names = [draft.name for draft in imported.services]
    services = [service for service in new_inventory.services if service.name in names]
    survival = describe_survival(new_inventory, answers["name"], services, folder=InventoryFolder(path))
    new_volumes = tuple(volume for volume in imported.volumes if volume.name not in existing_volumes)
    imported = replace(imported, changed=(*imported.changed, *_list_volume_notes(project, imported, existing_volumes, node)))
    if options.dry_run and not options.json:
        new_address = answers["address"] if is_new else ""
        print(format_imported_sections(imported, address, node, new_address, existing_volumes, is_printed=True))
        show_lines(*describe_conversion_notes(imported), *backup_lines, survival)
        return 0
    replaceable_names = {name for service in replaced for _, name in (*service.files, *service.secrets)}
    secret_files = select_files_to_write(locate_secrets(path), imported.secrets, replaceable_names)
    files = select_files_to_write(path.resolve().parent, imported.files, replaceable_names)
    if not options.dry_run:
        _write_files(path, imported, secret_files, files)
        backup_file = replace_file(path, document.encode(new_text))
    if options.json:
        report = {"inventory": str(path), "files": list(map(str, files)), "secrets": list(map(str, secret_files))}
        print(json.dumps({**report, "answers": dict(answers), **build_conversion_report(imported)}, indent=2))
        return 0
    show_lines(
        f"{path}  now has {', '.join(names)}, at {answers['address']} (previous version: {backup_file.name})",
        *(["  They replace the sections from the last import, including any changes you made to them"] if replaced else []),
        *(f"{file}  a file that the Compose file mounts" for file in files),
        *(f"{file}  {describe_secret_file(text)}" for file, text in secret_files.items()),
        *describe_conversion_notes(imported),
        *backup_lines,
        survival,
    )
    show_message("\n".join(describe_next_steps(new_volumes, inventory, node, path)))
    return 0


def _collect_import_answers(
    project: ComposeProject, inventory: Inventory, inventory_path: Path, preset_answers: dict[str, str], *, asks: bool
) -> Mapping[str, str]:
    """Return the name, address and node for an import, asking the owner where needed.

    A file that was imported before keeps its address and its node. `preset_answers`, the values of `--set`, override even
    these. Open questions are asked only with `asks`.
    """
    name = propose_stack_name(project.merged_document, project.folder.name)
    has_data = bool(project.convert_to_services(ConversionTarget(name, ""), inventory_path).volumes)
    earlier_answers: dict[str, str] = {}
    floating = inventory.configuration.find_address(preset_answers.get("name", name))
    if floating is not None and _find_earlier_import_at_address(project, inventory, inventory_path, floating.name):
        earlier_answers = {"name": floating.name, "address": str(floating.address)}
        earlier_answers |= {"node": (floating.homes or floating.candidate_names)[0]} if has_data else {}
    recipe = ServiceRecipe("import", "", "", "", tuple(list_import_questions(name, with_data=has_data)), {}, {})
    return collect_answers(recipe, inventory, locate_secrets(inventory_path), earlier_answers | preset_answers, asks=asks)


def _find_earlier_import_at_address(project: ComposeProject, inventory: Inventory, path: Path, name: str) -> list[Service]:
    """Return the services of an earlier import of this project that follow the floating address `name`."""
    earlier_services = find_earlier_import(inventory, project.convert_to_services(ConversionTarget(name, ""), path))
    return [service for service in earlier_services.values() if service.address == name]


def find_earlier_import(inventory: Inventory, imported: ConvertedProject) -> dict[str, Service]:
    """Return the inventory's services that an earlier import of this Compose file made, by their names in the file.

    They are recognised by name. The result is empty unless at least one of them also runs the same program.
    """
    earlier_services = {}
    has_same_program = False
    for part, draft in zip(imported.names, imported.services, strict=True):
        for service in inventory.services:
            if service.name == draft.name and service.container and not service.app:
                earlier_services[part] = service
                has_same_program |= program_of(service.container.image) == program_of(draft.image)
    return earlier_services if has_same_program else {}


def _build_target(
    answers: Mapping[str, str], node: str, address: str, other_services: Sequence[Service]
) -> ConversionTarget:
    """Return the conversion settings for an import, with the names and container addresses that `other_services` have taken.

    A volume that none of these services uses is taken over by its name: it has the data of an earlier import. `answers`
    gives the import's `name` and its IP `address`, whereas the parameter `address` is the floating address's name.
    """
    folders = tuple(dict.fromkeys(volume for service in other_services for volume in service.volumes))
    neighbours: dict[str, str] = {}
    for service in other_services:
        if service.address == address and service.container:
            network = service.container.network
            neighbours |= {host.name: host.address for host in network.hosts if host.address == network.address}
    return ConversionTarget(
        answers["name"],
        node,
        services={service.name for service in other_services},
        volumes={volume.name for volume in folders},
        first_container=choose_first_address(other_services),
        folders=folders,
        address=answers["address"],
        own_ports=":" not in answers["address"],
        neighbours={("", name): address for name, address in neighbours.items()},
    )


def _list_volume_notes(
    project: ComposeProject, imported: ConvertedProject, existing_volumes: Collection[str], node: str
) -> Iterator[Mistake]:
    """Yield notes that the import reuses existing volumes, and that its new volumes are on one node only."""
    if reused_volumes := [volume.name for volume in imported.volumes if volume.name in existing_volumes]:
        problem = f"the inventory already has {', '.join(reused_volumes)}, so the existing data is reused"
        yield Mistake(str(project.path), None, "", problem, "For a second app with its own data, add --set name=…")
    if len(reused_volumes) < len(imported.volumes):
        fix = "To keep it on two Pis and pick up later edits to the file, use picluster services add instead"
        yield Mistake(str(project.path), None, "", f"the data is on {node} only", fix)


def _write_files(path: Path, imported: ConvertedProject, secret_files: dict[Path, str], files: dict[Path, str]) -> None:
    """Write these secrets and files of the import beside the inventory at `path`, replacing those that exist.

    `secret_files` and `files` have the text to write by path. New programs are made executable.
    """
    for file, text in (secret_files | files).items():
        if file.exists():
            replace_file(file, text.encode())
    for name, mode in imported.executables.items():
        if (file := path.resolve().parent / name) in files and not file.exists():
            file.parent.mkdir(parents=True, exist_ok=True)
            create_file(file, files[file], mode)
    create_secrets_and_files(
        locate_secrets(path), {file: text for file, text in secret_files.items() if not file.exists()}, files
    )


def list_import_questions(name: str, *, with_data: bool) -> Iterator[RecipeQuestion]:
    """Yield the questions for the name, the floating address and, if there is data, the node of an import.

    The node is asked for only if `with_data` is true. `name` is the default for the first question.
    """
    yield RecipeQuestion("name", "Name for them in the inventory", "domain", name)
    yield RecipeQuestion("address", "Floating address for them (new, or already in the inventory)", FREE_ADDRESS)
    if with_data:
        yield RecipeQuestion("node", "Pi that stores their data", NODE)


def resolve_floating_address(inventory: Inventory, answers: Mapping[str, str], source: str) -> tuple[str, bool]:
    """Return the name of the floating address that the imported services will follow, and whether it is a new one.

    Raises PiclusterError if its name is taken, or if it would have to be on two nodes at once. `answers` has the IP
    `address`, the `name` for a new one, and optionally the data's `node`. `source` names the inventory in errors.
    """
    for floating in inventory.configuration.addresses:
        if str(floating.address) == answers["address"]:
            services_at_address = (service for service in inventory.services if service.address == floating.name)
            nodes = {node for service in services_at_address for volume in service.volumes for node in volume.nodes}
            if "node" in answers and nodes and answers["node"] not in nodes:
                problem = f"the services of {floating.name} have their data on {', '.join(sorted(nodes))}"
                raise PiclusterError(
                    f"{problem}, so new services at this address must use the same Pi. Add --set node={min(nodes)}"
                )
            return floating.name, False
        if floating.name == answers["name"]:
            raise PiclusterError(f"{source} already has {floating.name}: add --set name=…, or remove its sections first")
    return answers["name"], True


def append_checked_sections(text: str, source: str, sections: str) -> str:
    """Return the inventory's text with the sections appended.

    Raises InventoryError if the result is invalid. Mistakes in the new sections get no line number, since nobody can see
    these lines yet. `source` is the path of the inventory's file, which is not written.
    """
    return append_recipe_sections(text, source, FilledRecipe(sections, {}, ""))


def select_files_to_write(directory: Path, texts: Mapping[str, str], replaceable_names: Collection[str]) -> dict[Path, str]:
    """Return by path the texts whose files are missing, or differ and are among `replaceable_names`.

    Raises PiclusterError if any other file exists with different content.
    """
    paths = {directory / name: text for name, text in texts.items()}
    changed_files = {path: text for path, text in paths.items() if not path.exists() or path.read_bytes() != text.encode()}
    for path in changed_files.keys() - {directory / name for name in replaceable_names}:
        if path.exists():
            raise PiclusterError(f"{path} already exists with different content: move or delete it")
    return changed_files


# ── the report ──────────────────────────────────────────────────────────────────────────────────────────────────────────


def describe_secret_file(text: str) -> str:
    """Describe a file of secrets by the names of its variables, without their values."""
    names = re.findall(r"^([A-Za-z_][A-Za-z0-9_.]*)=", text, re.MULTILINE)
    return f"passwords, which are not in the inventory: {', '.join(names)}" if names else "a secret from the Compose file"


def describe_conversion_notes(imported: ConvertedProject) -> Iterator[str]:
    """Yield lines about what of a Compose file is not carried over, works differently, or is not needed."""
    if imported.left:
        yield NOT_CARRIED_OVER
        yield from (f"! {note}" for note in imported.left)
    if imported.changed:
        yield DIFFERENT
        yield from (f"  {note}" for note in imported.changed)
    if imported.own:
        yield f"{NOT_NEEDED} {', '.join(imported.own)}"


def describe_next_steps(
    volumes: tuple[Volume, ...], inventory: Inventory, node_name: str, inventory_path: Path
) -> Iterator[str]:
    """Yield the instructions for copying the existing data to the node, and for running `picluster up`."""
    yield "Next:"
    if volumes_with_data := [volume for volume in volumes if volume.origin]:
        user = next(node.access.user for node in inventory.nodes if node.name == node_name)
        origin = volumes_with_data[0].origin
        path = volumes_with_data[0].path
        yield f"  Stop the containers (docker compose stop), then copy your existing data to {node_name}:"
        yield from format_table(((volume.origin, f"→ {volume.path}") for volume in volumes_with_data), indent="    ")
        yield "  For example, to copy the first one, run this in the Compose file's folder:"
        yield f"    sudo tar -cz -C {quote_shell_path(origin)} . | picluster ssh {node_name} -- 'umask 77; cat > data.tgz'"
        yield f"    picluster run -l {node_name} --root -- {shlex.quote(build_unpack_command(f'~{user}/data.tgz', path))}"
    yield f"  {format_up_command(inventory_path)}     deploys the services to the Pis"


def build_unpack_command(archive: str, folder: str) -> str:
    """Return a shell line that unpacks the archive and deletes it, unless the folder has content already."""
    enter = f"mkdir -p {shlex.quote(folder)} && cd {shlex.quote(folder)}"
    refuse = 'if [ -n "$(ls -A)" ]; then echo "$PWD is not empty"; exit 1; fi'
    return f"{enter} && {refuse} && tar -xz --numeric-owner -f {archive} && rm {archive}"


def quote_shell_path(path: str) -> str:
    """Quote a path for a shell, so that a leading `~/` is still expanded."""
    return f"~/{shlex.quote(path[2:])}" if path.startswith("~/") else shlex.quote(path)


def build_conversion_report(imported: ConvertedProject) -> dict[str, object]:
    """Return the services, data and notes of a converted Compose file as fields for `--json`."""

    def convert_notes_to_json(notes: tuple[Mistake, ...]) -> list[dict[str, object]]:
        return [{"line": note.line, "key": note.key, "problem": note.wrong, "fix": note.fix} for note in notes]

    return {
        "services": [draft.name for draft in imported.services],
        "data": [{"from": volume.origin, "volume": volume.name, "path": volume.path} for volume in imported.volumes],
        "left": convert_notes_to_json(imported.left),
        "changed": convert_notes_to_json(imported.changed),
        "not_needed": list(imported.own),
    }


COMMAND = Command(ImportOptions, run)
