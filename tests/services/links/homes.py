"""Inventories with several small apps."""

from picluster.inventory.files import read_inventory
from tests.apps.compose.test_apps import HOME

SHARED = "\nnetworks: {proxy: {external: true}}"
OLD = 'old_address = "192.168.1.20"\n'


def write_home(folder, **apps):
    """Each app is the services of its file, or these and its further keys. Addresses begin at 192.168.1.61."""
    text = HOME
    for number, (name, app) in enumerate(apps.items(), 61):
        services, keys = (app, "") if isinstance(app, str) else app
        (folder / name).mkdir(exist_ok=True)
        (folder / name / "compose.yml").write_text(f"services: {{{services}}}{SHARED}")
        address = "" if keys.startswith("address") else f'address = "192.168.1.{number}"\n'
        text += f'[apps.{name}]\ncompose = "{name}"\n{address}{keys}\n'
    (folder / "home.toml").write_text(text)
    return read_inventory(folder / "home.toml")


def find_service(inventory, name):
    return next(service for service in inventory.services if service.name == name)
