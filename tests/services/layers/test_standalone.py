"""Where a container in `[services]` keeps its layer."""

from picluster.inventory import load
from tests.support.tables import cases

HOME = """
cluster.name = "home"
nodes = { pi1 = {}, pi2 = {}, pi3 = {} }
addresses.web.address = "192.0.2.50"
volumes = { one = { nodes = ["pi1", "pi2"], keep = "10 s" }, two = { nodes = ["pi1", "pi2"], keep = "10 s" } }
[services.app]
image = "app:1"
address = "web"
"""
FOLDER = 'volumes = ["one/data:/data"]\n'
CARD = "/var/lib/containers/picluster-layers/app"


@cases(
    "keys, place, volumes",
    {
        "a folder of a volume": (FOLDER, "/srv/one/_layers/app", ["one"]),
        "a whole volume": ('volumes = ["one:/data"]', CARD, ["one"]),
        "both": ('volumes = ["one:/data", "two/more:/more"]', "/srv/two/_layers/app", ["one", "two"]),
        "a folder that it only reads": ('volumes = ["one/data:/data:ro"]', CARD, ["one"]),
        "another service has the whole volume": (
            f'{FOLDER}[services.share]\nunit = "smbd"\naddress = "web"\nvolumes = ["one"]',
            CARD,
            ["one"],
        ),
        "no volume": ("", CARD, []),
        "it is removed at its exit": (f'{FOLDER}options = ["--rm"]', None, ["one"]),
        "it is read-only": ('options = ["--read-only"]', None, []),
        "it is a oneshot": ("oneshot = true", None, []),
        "it runs everywhere": ('run = "everywhere"', None, []),
    },
)
def test_the_layer_is_in_no_volume_that_a_takeover_would_not_need_anyway(keys, place, volumes):
    service = load(HOME + keys, "home.toml").services[0]
    assert (service.kept_layer and service.kept_layer.path) == place
    assert [volume.name for volume in service.volumes] == volumes
