"""What `doctor` and the plan of an update say about the files in a layer."""

# ruff: noqa: S108  the paths are those in a container

import os
from types import SimpleNamespace

import pytest

from picluster.provision.remote.card.containers import StoredContainer
from picluster.services.checks.storage import check_layers
from picluster.services.evidence import NodeLayers
from picluster.services.layers.remote.layer_usage import measure_directories
from picluster.services.layers.update_notices import describe_left_files
from picluster.services.layers.usage import find_main_directory
from tests.services.layers.test_placement import APP, read

STARTED_S = 1_000_000
NOW_S = STARTED_S + 86_400
MB = 1_000_000


def measure(folder, files, image=()):
    """`files` has each path with its size and its time. The `image` has some of them too."""
    for top, paths in ((folder / "files", files), (folder / "podman/merged", image)):
        for path in paths:
            (file := top / path[1:]).parent.mkdir(parents=True, exist_ok=True)
            file.touch()
            os.truncate(file, files[path][0])
            os.utime(file, (files[path][1],) * 2)
    (configuration := folder / "config.json").touch()
    os.utime(configuration, (STARTED_S,) * 2)
    container = StoredContainer("news-web", "id", folder / "podman/diff", configuration)
    return measure_directories(folder / "files", container, NOW_S)


@pytest.mark.parametrize(
    ("sizes", "directory"),
    [
        ({"/app/cache/a": 5, "/app/cache/b": 5, "/etc": 1}, "/app/cache"),
        ({"/app": 4, "/app/cache": 6}, "/app"),
        ({"/a/b": 3, "/c": 2, "/d": 2}, "/a/b"),
        ({"/": 9, "/etc": 1}, "/"),
    ],
)
def test_the_main_directory(sizes, directory):
    assert find_main_directory(sizes) == directory


@pytest.mark.parametrize(
    ("path", "time_s", "place"),
    [
        ("/www/diary", NOW_S, "in /www."),
        ("/www/diary", STARTED_S - 500, "in /www."),
        ("/var/cache/notes.db", STARTED_S + 1, "in /var/cache."),
        ("/bad\x1b[2J/diary", NOW_S, "in /bad?[2J."),
        ("/etc/nginx.conf", STARTED_S + 1, ""),
        ("/root/.cache/pip/wheel", NOW_S, ""),
        ("/var/lib/logrotate/pihole", NOW_S, ""),
        ("/a/photos/one", NOW_S, ""),
    ],
)
def test_an_update_names_what_it_leaves_behind_unless_it_is_a_cache_or_gets_a_mount(tmp_path, path, time_s, place):
    usage = measure(tmp_path, {path: (7, time_s), "/macvendor.db": (3 * MB, 5)}, image=["/macvendor.db"])
    notices = list(describe_left_files(read(tmp_path).services[0], usage))
    assert [place in notice and "7 bytes" in notice for notice in notices] == [True] * bool(place)


@pytest.mark.parametrize(
    ("path", "size", "place"),
    [
        ("/tmp/paperless/tmpk3v9x1/scan.pdf", MB, "/tmp/paperless/tmpk3v9x1"),
        ("/tmp/uploads/9f86d081884c7d65", 40_000, "/tmp/uploads"),
        ("/tmp/order.json", 80, "/tmp"),
        ("/var/tmp/queue/1.eml", 900, "/var/tmp/queue"),
        ("/app/tmp/imports/bank.csv", 5_000, "/app/tmp/imports"),
        ("/tmp/healthy", 3, ""),
        ("/tmp/nginx.pid", 2, ""),
        ("/tmp/supervisord.log", MB, ""),
        ("/tmp/proxy_temp/1/00/0000000001", MB, ""),
        ("/var/lib/nginx/tmp/fastcgi/1/00/0000000001", MB, ""),
        ("/tmp/sess_0a1b2c", 4_000, ""),
        ("/tmp/hsperfdata_root/1", 32_768, ""),
        ("/tmp/sqlite-3.45.1-5f2c-libsqlitejdbc.so", MB, ""),
        ("/tmp/jetty-0_0_0_0-8080-war-_-any-12/webapp/index.html", 9_000, ""),
        ("/tmp/node-compile-cache/v22.11.0-arm64/0a1b2c3d", 9_000, ""),
        ("/tmp/v8-compile-cache-0/11.3/zSappzSyarn.BLOB", MB, ""),
        ("/tmp/_MEIk3v9x1/base_library.zip", MB, ""),
        ("/app/tmp/cache/bootsnap/load-path-cache", MB, ""),
        ("/run/app/tmp/state.json", 80, ""),
    ],
)
def test_an_update_names_unfinished_work_in_a_temporary_directory_but_no_files_of_a_runtime(tmp_path, path, size, place):
    notices = describe_left_files(read(tmp_path).services[0], measure(tmp_path, {path: (size, NOW_S)}))
    assert [f"in {place}." in notice for notice in notices] == [True] * bool(place)


def test_an_update_names_a_large_layer_that_each_start_writes(tmp_path):
    usage = measure(tmp_path, {"/app/www/program": (700 * MB, STARTED_S + 1), "/run/a": (MB, NOW_S)})
    [notice] = describe_left_files(read(tmp_path).services[0], usage)
    assert "701 MB outside its mounts, most of it in /app/www." in notice


@pytest.mark.parametrize(
    ("files", "keys", "advice"),
    [
        ({"/app/cache/a": (900 * MB, 5), "/app/log/today": (200 * MB, NOW_S)}, "", 'disposable = ["/app/cache"]'),
        ({"/app/[x]/a": (300 * MB, NOW_S - 60)}, 'disposable = ["/b"]', 'disposable = ["/b", "/app/?x]"]'),
        ({"/app/cache/a": (90 * MB, 5)}, 'size = "300 MB"', 'disposable = ["/app/cache"]'),
        ({"/big": (2_000 * MB, 5)}, "", "mount a directory"),
        ({"/app/cache/a": (900 * MB, NOW_S - 7_200)}, "", ""),
    ],
)
def test_doctor_names_a_large_or_busy_directory(tmp_path, files, keys, advice):
    examined = SimpleNamespace(snapshot=None, gathered=[NodeLayers({"news-web": measure(tmp_path, files)})])
    [finding] = check_layers(examined, SimpleNamespace(inventory=read(tmp_path, app=APP + keys)))
    assert advice in finding.fix
    assert bool(finding.fix) is bool(advice)
