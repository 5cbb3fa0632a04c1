"""An undo says whose data it has taken back, and whose it has not."""

from picluster.inventory.groups import group_of
from picluster.services.updates.record import TrialEnding, TrialResult
from picluster.services.updates.rollout import UpdateOutcome, describe_failure
from tests.services.links.homes import write_home
from tests.support.tables import cases

PUBLISHED = 'ports: ["5432:5432"]'
JOINED = "networks: [proxy]"


def undo(inventory, app, verdict=TrialEnding.UNDONE):
    return describe_failure(
        TrialResult(verdict, "it ended"), "pi1", UpdateOutcome((app,)), group_of(inventory.services, app), inventory
    )


@cases(
    "database, wiki, is_used",
    {
        "by name": (f"{PUBLISHED}, {JOINED}", f"{JOINED}, environment: [DB_HOST=db]", True),
        "in a URL with a password": (
            f"{PUBLISHED}, {JOINED}",
            f'{JOINED}, environment: ["URL=pg://me:s3cret@db/wiki"]',
            True,
        ),
        "by its floating address": (f"image: postgres, {PUBLISHED}", "environment: [DB_HOST=192.168.1.61]", True),
        "by a setting among its data": (f"image: postgres, {JOINED}", JOINED, True),
        "an unknown program in the proxy's network": (JOINED, JOINED, False),
        "only behind the same proxy": (f"{PUBLISHED}, {JOINED}", JOINED, False),
        "a similar address": (PUBLISHED, "environment: [DB_HOST=192.168.1.6]", False),
    },
)
def test_a_database_in_another_app(tmp_path, database, wiki, is_used):
    image = "" if "image" in database else 'image: "db:1", '
    inventory = write_home(
        tmp_path,
        db=f'db: {{{image}volumes: ["./data:/data"], {database}}}',
        wiki=f'wiki: {{image: "wiki:1", ports: ["80:80"], {wiki}}}',
    )
    assert ("The data of db was not rolled back" in undo(inventory, "wiki")) is is_used
    assert ("was rolled back" in undo(inventory, "wiki")) is not is_used
    assert ("Anything that wiki wrote to db" in undo(inventory, "db")) is is_used
    assert "wiki" not in undo(inventory, "db", TrialEnding.REFUSED)


def test_a_share_does_not_go_back(tmp_path):
    wiki = 'wiki: {image: "wiki:1", volumes: ["/mnt/nas/pages:/pages", "/mnt/nas/films:/films:ro"]}'
    inventory = write_home(tmp_path, wiki=(wiki, 'shares = ["/mnt/nas"]'))
    assert "The data of /mnt/nas/pages was not rolled back" in undo(inventory, "wiki")
