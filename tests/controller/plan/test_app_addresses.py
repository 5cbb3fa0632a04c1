from dataclasses import replace

from picluster.controller.plan.verification import describe_app_addresses
from picluster.core.local_names import LocalName
from picluster.core.model.containers import Port
from picluster.core.model.services import RunMode, Service
from tests.core.conditions.snapshots import cluster, once
from tests.support.tables import cases

SERVICES = (
    Service("shop-db", "db.service", RunMode.ONCE, "web", app="shop", ports=(Port(5432, 5432, at="127.0.0.1"),)),
    Service("shop-web", "web.service", RunMode.ONCE, "web", app="shop", ports=(Port(8000, 80),)),
    Service("wiki", "wiki.service", RunMode.ONCE, "web", ports=(Port(3000, 3000),)),
    Service("job", "job.service", RunMode.ONCE, "web"),
)
SNAPSHOT = cluster(once(link="http://192.0.2.50:3000/"), once(name="shop-web", app="shop"))


@cases(
    "updated, lines",
    {
        "an app with a page": (["wiki"], ["wiki is at http://192.0.2.50:3000/"]),
        "any container of an app with a port": (["shop-db", "shop-web"], ["shop is at 192.0.2.50:8000"]),
        "no port": (["job"], []),
        "no update": ([], []),
    },
)
def test_only_the_apps_that_have_changed_are_named(updated, lines):
    assert list(describe_app_addresses(SNAPSHOT, SERVICES, updated)) == lines


def test_a_name_that_another_device_has_is_not_the_address():
    name = LocalName("wiki.local", "192.0.2.50", "wiki")
    [line] = describe_app_addresses(replace(SNAPSHOT, local_names=(name,)), SERVICES, ["wiki"])
    assert line == "wiki is at http://wiki.local:3000/"
    taken = replace(SNAPSHOT, local_names=(replace(name, taken_by="192.0.2.9"),))
    assert list(describe_app_addresses(taken, SERVICES, ["wiki"])) == ["wiki is at http://192.0.2.50:3000/"]
