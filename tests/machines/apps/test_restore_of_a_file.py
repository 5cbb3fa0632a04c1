"""`restore APP PATH` with real units, a replicated volume and a repository on another Pi."""

from tests.cli.dry_runs import WITH_A_BACKUP
from tests.machines.apps.test_data_of_an_app import APP, COMPOSE, begin, kept
from tests.machines.cluster.test_dry_runs import find_problems
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.reports import read_json
from tests.machines.support.fresh import YES, fresh
from tests.machines.support.image_server import Images, serving

ODD_NAME = "old/${a} 100%"


@fresh(3, powered=False, prepared=True, most_s=600.0)
def test_one_file_comes_back_and_what_it_replaced_can_be_put_back(stage):
    owner, inventory, base = begin(stage)
    images = Images()
    images.add("1", "first")
    (stage.desk / "album").mkdir()
    (stage.desk / "album/compose.yml").write_text(COMPOSE.format(1))
    inventory.write_text(f'{base}{APP}[backup]\nto = "pi3"\n')

    def in_photos(script):
        return stage.pi(owner.holder("album")).run("sh", "-ec", f"cd /srv/album/photos; {script}")

    with serving(images, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes --no-rehearsal", 0)
        in_photos(f"echo spring >note; mkdir old; echo odd >'{ODD_NAME}'; chown -R 1234 old")
        owner.asks("backup", 0)
        in_photos("echo summer >note; echo new >other; rm -r old")
        assert not list(find_problems(stage, WITH_A_BACKUP, nodes=[owner.holder("album")]))
        owner.asks("restore album /data/other --yes", 2)

        result = read_json(stage, "restore", "album", "/data/note", "--yes", code=0)
        owner.until_served(album="spring")
        owner.asks(f"restore album '/data/{ODD_NAME}'", 0, [(YES, "y")])
        assert in_photos("cat other old/*; stat -c %u old").split() == ["new", "odd", "1234"]

        [replaced] = kept(owner, "replaced")
        assert (replaced["place"], replaced["folders"]) == (result["kept"], ["/photos/note"])
        owner.asks(f"services kept --restore {replaced['id']} --yes", 0)
        owner.until_served(album="summer")
        assert in_photos("cat other") == "new"
