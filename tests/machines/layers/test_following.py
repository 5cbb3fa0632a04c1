"""A layer follows its container through edits and restores, and is reported before it fills a card."""

import json
import shlex

from picluster.agent.system.control import fetch_local_status
from tests.docker_judge import images
from tests.machines.apps.test_data_of_an_app import begin, kept
from tests.machines.cluster.test_worst_days import ALBUM, logs_after_a_failure
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry

COPIED = 'nodes = ["pi1", "pi2"]\nkeep = "4 s"\n'
ON_SSD = f'volumes = {{ data = "ssd/data" }}\n[volumes.ssd]\nwas = ""\n{COPIED}'
REPLICA = "/var/lib/picluster-volumes/ssd"


def measure_free_mb(pi, path):
    return int(pi.run("df", "--output=avail", "-m", path).split()[-1])


@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_a_layer_follows_renames_moves_and_restores_and_its_growth_is_reported(stage):
    owner, _, base = begin(stage)
    (stage.desk / "album").mkdir()
    images_there = registry()
    images_there.put("plain:2", images.layer("of-new-image"), images.configuration("plain"))

    def apply(app, part, keys="", volumes=(), image="plain:1", mode="one"):
        service = {"image": f"127.0.0.1:{PORT}/{image}", "ports": ["8080:8080"], "restart": "always", "volumes": volumes}
        service |= {"command": ["sh", "-c", "serve 8080; exec idle"], "environment": {"MODE": mode}}
        (stage.desk / "album/compose.yml").write_text(json.dumps({"services": {part: service}}))
        section = f'[apps.{app}]\ncompose = "album"\naddress = "{ALBUM}"\nrehearse = false\n{COPIED}{keys}'
        (stage.desk / "home.toml").write_text(f'{base}[backup]\nto = "pi3"\n{section}')
        owner.asks("up --yes", 0)

    def shell(line, app="diary"):
        return owner.asks(f"exec -T {app} sh -c {shlex.quote(line)}", 0).strip()

    def list_warnings():
        [view] = fetch_local_status(stage.world.run_dir("pi3")).cluster.services
        return [reason.values[:3] for reason in view.running_reasons if reason.code.value == "layer-large"]

    with serving(images_there, stage.world.controller), logs_after_a_failure(stage):
        apply("album", "web")
        shell("mkdir /www; echo one >/www/letter", "album")
        apply("album", "front")
        assert shell("cat /www/letter", "album") == "one"
        apply("diary", "front", 'was = "album"\n')
        assert shell("cat /www/letter") == "one"

        apply("diary", "front", ON_SSD, ["./data:/www"])
        assert shell("cat /www/letter") == "one", "its first mount, in another volume, inherits from the layer"
        shell("echo one >/note")
        owner.asks("backup diary", 0)
        apply("diary", "front", ON_SSD, ["./data:/www"], mode="two")
        shell("echo two >/note")
        owner.asks("rehearse diary", 0)
        owner.asks("restore diary --yes", 0)
        assert shell("cat /note; echo $MODE").split() == ["one", "two"]

        owner.asks("backup diary", 0)
        apply("diary", "front", ON_SSD, ["./data:/www"], image="plain:2", mode="two")
        assert "services kept" in owner.asks("restore diary --yes", 0)
        [piece] = (piece for piece in kept(owner, "outside-volumes") if "/aside-" in piece["place"])
        owner.asks(f"services kept --restore {piece['id']} --yes", 0)
        assert shell("cat /note") == "one"

        shell("head -c 450000000 /dev/urandom >/debug.log; busybox sync")
        [view] = stage.settled("diary-front", most_s=240.0).services
        assert list_warnings() == []
        replica = stage.pi("pi2" if view.runs_on == ("pi1",) else "pi1")
        replica.run("fallocate", "-l", f"{measure_free_mb(replica, '/') - 2_200}M", "/var/lib/ballast")
        stage.until(lambda: measure_free_mb(replica, REPLICA) < 1_500, "the replica's smaller size", 60.0)
        more_mb = min(1_200, max(0, measure_free_mb(replica, REPLICA) - 300))
        shell(f"head -c {more_mb}000000 /dev/urandom >>/debug.log; busybox sync")
        stage.until(lambda: list_warnings() == [("ssd", replica.name, "diary-front")], "the warning", 120.0)
        stage.settled("diary-front", most_s=120.0)  # the replica still has room
        assert "--force-recreate diary-front" in " ".join(owner.asks("ps").split())
        shell("rm /debug.log")
        stage.until(lambda: not list_warnings(), "the end of the warning", 120.0)
