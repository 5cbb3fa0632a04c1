"""Writes another tag of an image where its owner wrote the present one: in the inventory, a Compose file, or its `.env`."""

from __future__ import annotations

import re
from collections.abc import Mapping

from picluster.inventory.images.known_images import program_of
from picluster.inventory.toml.editor import TomlEditor
from picluster.inventory.toml.positions import KeyPath

IMAGE = re.compile(r"""(?m)^[^#\n]*?\bimage["']?[ \t]*:[ \t]*["']?((?:\$\{[^}\n]*\}|[^\s"',}])+)""")
KEY = re.compile(r"""(\bimage["']?[ \t]*=[ \t]*["'])([^"']+)""")
VARIABLE = re.compile(r"\$\{(\w+)(?::?-([^}]*)|:?\?[^}]*)?\}|\$(\w+)")


def get_image_version(image: str) -> str:
    """Return the tag of an image name (`latest` if it has none), followed by its digest if there is one."""
    name, at_sign, digest = image.partition("@")
    return (name.rpartition("/")[2].partition(":")[2] or "latest") + at_sign + digest


def replace_image_version(image: str, version: str) -> str:
    prefix, slash, name_and_tag = image.partition("@")[0].rpartition("/")
    return f"{prefix}{slash}{name_and_tag.partition(':')[0]}:{version}"


def retag_inventory_section(inventory: str, section: KeyPath, image: str, version: str) -> str:
    """Return the inventory's text with `image` changed to `version` in this section, in any TOML notation."""

    def retag_key(match: re.Match[str]) -> str:
        """Return a matched `image` key with the new version, or unchanged if it names another image."""
        return match[1] + (replace_image_version(match[2], version) if _is_same_image(match[2], image) else match[2])

    for statement in reversed(TomlEditor(inventory).statements):
        if statement.path[: len(section)] == section:
            text = KEY.sub(retag_key, inventory[statement.begin : statement.end])
            inventory = inventory[: statement.begin] + text + inventory[statement.end :]
    return inventory


def _is_same_image(written: str, image: str) -> bool:
    """Tell whether two image names have the same program and version. The owner may leave out the registry.

    `written` is the name as the owner has written it.
    """
    return (program_of(written), get_image_version(written)) == (program_of(image), get_image_version(image))


def retag_compose_files(texts: Mapping[str, str], image: str, version: str) -> dict[str, str]:
    """Change `image` to `version` in an app's Compose and `.env` files, and return the changed texts by path.

    All of the app's containers with this image get the version.
    """
    new_texts = dict(texts)
    old_version = get_image_version(image)

    def retag_value(value: str) -> str:
        """Return a variable's value for the new version. It changes if it is the image, its tag, or a part of its tag."""
        if _is_same_image(value, image):
            return replace_image_version(value, version)
        before, matched_part, after = old_version.partition(value) if value else ("", "", "")
        fits = matched_part and version.startswith(before) and version.endswith(after)
        return version[len(before) : len(version) - len(after)] if fits else value

    def retag_image_line(match: re.Match[str]) -> str:
        """Return a matched `image:` line with the new version, or unchanged if it names another image."""
        value = match[1]
        literal_text = VARIABLE.sub("", match[1])
        if "$" not in value:
            value = replace_image_version(value, version) if _is_same_image(value, image) else value
        elif program_of(literal_text) in ("", program_of(image)):
            value = VARIABLE.sub(retag_variable_default, value)
            value = value.removesuffix(old_version) + version if value.endswith(f":{old_version}") else value
        return match[0].removesuffix(match[1]) + value

    assigned_variables: dict[str, None] = {}

    def retag_variable_default(match: re.Match[str]) -> str:
        """Return a matched `${NAME:-default}` with its default changed to the new version.

        A variable that one of the files assigns is left as it is, and noted so that its assignment is changed later.
        """
        name = match[1] or match[3]
        if any(_compile_assignment_pattern(name).search(text) for text in texts.values()):
            assigned_variables[name] = None
        elif match[2]:
            return match.string[match.start() : match.start(2)] + retag_value(match[2]) + "}"
        return match[0]

    for path, text in texts.items():
        new_texts[path] = IMAGE.sub(retag_image_line, text) if path.endswith((".yml", ".yaml")) else text
    for name in assigned_variables:
        for path in (path for path in texts if not path.endswith((".yml", ".yaml"))):
            new_texts[path] = _compile_assignment_pattern(name).sub(
                lambda match: match[1] + retag_value(match[2]), new_texts[path]
            )
    return {path: text for path, text in new_texts.items() if text != texts[path]}


def _compile_assignment_pattern(name: str) -> re.Pattern[str]:
    """Return a pattern for the line `NAME=value` of an `.env` file. Its second group is the value."""
    return re.compile(rf"""(?m)^(\ufeff?[ \t]*(?:export[ \t]+)?{name}[ \t]*=[ \t]*["']?)([^\s"']+)""")
