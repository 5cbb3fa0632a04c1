"""Which files outside a container's mounts count as data."""

import pytest

from picluster.apps.moves.layers import Layer, LayerFile, classify_layer, describe_left_data, find_later_data
from picluster.apps.moves.proof.comparison import compare_observations
from picluster.apps.moves.proof.observation import ContainerView, InsideView, Observation, Part, PartQuestions, Questions
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.apps.moves.system.old_layers import read_layer
from tests.apps.moves.test_plans import container
from tests.support.tables import cases

CREATED_S = 86_400
STARTED_S = 3 * 86_400
LATER_S = STARTED_S + 3_600
TIMES = {"Created": "1970-01-02T00:00:00.123456789Z", "State": {"StartedAt": "1970-01-04T00:00:00.123456789Z"}}
DISPENSABLE = """
/tmp/a /var/tmp/a /var/cache/a.db /run/nginx.pid /var/log/a /var/cache/nginx/a /root/.cache/a /app/a.log.2.gz
/app/__pycache__/a /root/.ash_history /var/lib/apt/lists/a /etc/s6/web/supervise/status /a.db-shm
"""


def classify(path, size=1, modified_s=LATER_S, changed_s=None):
    file = LayerFile(path, size, modified_s, changed_s or modified_s)
    layer = classify_layer(TIMES, [file])
    return "data" * len(layer.data) + "start" * len(layer.start_files)


@pytest.mark.parametrize("path", DISPENSABLE.split())
def test_caches_logs_and_temporary_files_are_passed_over(path):
    assert classify(path) == ""


@pytest.mark.parametrize(
    "path", ["/blog/a", "/data/travel-log.txt", "/data/run/1.gpx", "/etc/pihole/a", "/templates/a", "/cached", "/a.login"]
)
def test_a_similar_name_is_data(path):
    assert classify(path) == "data"


@pytest.mark.parametrize("path", ["/app/tmp/app.sqlite", "/app/log/app.db-wal", "/app/db/000003.log"])
def test_a_database_is_data_also_among_logs_and_temporary_files(path):
    assert classify(path) == "data"


@cases(
    "arguments, expected",
    {
        "an empty file": (("/a", 0), ""),
        "an unknown size": (("/a", None, 0), "data"),
        "written by the first start": (("/a", 1, CREATED_S + 5), "start"),
        "written by the last start": (("/a", 1, STARTED_S + 60), "start"),
        "written soon after it": (("/a", 1, STARTED_S + 62), "data"),
        "saved by the run before": (("/a", 1, STARTED_S - 2), "data"),
        "of the image, with a new owner": (("/a", 1, 5, STARTED_S + 1), "start"),
        "of the owner, with a new owner": (("/a", 1, CREATED_S + 3_600, STARTED_S + 1), "data"),
        "copied in with its old time": (("/a", 1, 5, LATER_S), "data"),
        "a database": (("/a.sqlite3", 1, STARTED_S + 1), "data"),
        "the log of a database": (("/store-wal", 1, STARTED_S + 1), "data"),
    },
)
def test_the_time_tells_what_a_start_has_written(arguments, expected):
    assert classify(*arguments) == expected


def test_the_second_look_names_only_what_the_first_has_not():
    files = [LayerFile("/www/a", 1), LayerFile("/empty", 0), LayerFile("/etc/b", 9, 5), LayerFile("/same", 1, 5.9, 99)]
    before = Layer({file.path: file for file in files}, (files[0],))
    later = (LayerFile("/dump", 1), LayerFile("/etc/b", 9, 7), LayerFile("/unknown"))
    earlier = (LayerFile("/www/b", 1), LayerFile("/empty"), LayerFile("/same", 1, 5, 5))
    assert find_later_data(before, Layer(data=(*earlier, *later))).data == later
    assert find_later_data(before, Layer(start_files=later[:2])).data == later[:1]


@pytest.mark.parametrize(("sizes", "is_named"), [({}, True), ({"/key": 899}, True), ({"/key": 900}, False)])
def test_a_file_of_the_start_is_data_unless_the_new_start_writes_it_again(sizes, is_named):
    part = Part("news", "web")
    questions = Questions({part: PartQuestions(start_files=(LayerFile("/key", 1_000),))})
    after = Observation({part: ContainerView(True, inside=InsideView(60.0, file_sizes=sizes))})
    differences = [finding.difference for finding in compare_observations(questions, Observation(), after)]
    assert any("leaves behind: /key" in difference for difference in differences) is is_named


def test_a_layer_that_cannot_be_listed_is_not_empty():
    host = DockerHost("old", ["sh", "-c", "echo no route >&2; exit 255"])
    layer = read_layer(host, container("web"))
    assert layer.describe_loss("web").endswith("is unknown, since a command fails on old: no route")
    assert find_later_data(Layer(), layer).describe_loss("web") == layer.describe_loss("web")
    assert find_later_data(layer, layer).describe_loss("web") == ""


def test_the_largest_places_are_named():
    photos = [LayerFile(f"/var/www/html/photos/{number}/a", 1_000) for number in range(2_000)]
    others = [LayerFile(f"/{name}/a\n", size) for size, name in enumerate("bcde")]
    sentence = describe_left_data("web", [*others, *photos])
    assert sentence.startswith("web has 2.0 MB outside")
    assert "2,000 files in /var/www/html/photos, /e/a?, /d/a? and 2 more places." in sentence
    assert describe_left_data("web", [LayerFile("/a")]).startswith("web has files outside")
