"""Recipes for services: read, filled with answers, and appended to an inventory."""

import pytest

from picluster.apps.recipes.question import RecipeQuestion
from picluster.apps.recipes.recipe import append_recipe_sections, parse_service_recipe, refuse_existing
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory import load

TEXT = """
title = "A greeting"
then = "Say {greeting} to {who}"
inventory = '''
# {greeting}
[addresses.hello]
address = "{address}"
'''
[questions]
address = { words = "Address", kind = "free address" }
greeting = { words = "Greeting", kind = "domain", proposal = "hello" }
who = { words = "Servers", kind = "addresses" }
[files]
"hello.conf" = '''
ask={who}
all={greeting}
'''
"""
ANSWERS = {"address": "192.168.1.9", "greeting": "hello", "who": "9.9.9.9, 1.1.1.1"}
HOME = '[cluster]\nname = "home"\n[network]\nsubnet = "192.168.1.0/24"\n[nodes.pi1]\n'


def test_answers_take_their_places_and_a_list_makes_a_line_for_each():
    filled = parse_service_recipe(TEXT, "hello.toml").fill_in_answers(ANSWERS)
    assert filled.inventory == '# hello\n[addresses.hello]\naddress = "192.168.1.9"\n'
    assert filled.files == {"hello.conf": "ask=9.9.9.9\nask=1.1.1.1\nall=hello\n"}


def test_it_is_appended_and_every_byte_before_stays():
    recipe = parse_service_recipe(TEXT, "hello.toml")
    windows = HOME.replace("\n", "\r\n")
    for text, end in ((HOME, "\n"), (windows, "\r\n")):
        whole = append_recipe_sections(text, "home.toml", recipe.fill_in_answers(ANSWERS))
        inventory = load(whole, "home.toml")
        assert whole.startswith(text)
        assert whole.count("\n") == whole.count(end)
        assert [one.name for one in inventory.configuration.addresses] == ["hello"]
        with pytest.raises(PiclusterError, match="already has hello"):
            refuse_existing(inventory, recipe, "home.toml")


def test_what_does_not_fit_into_the_inventory_is_refused_with_its_line():
    with pytest.raises(InventoryError, match=r"addresses\.hello\.address"):
        append_recipe_sections(
            HOME, "home.toml", parse_service_recipe(TEXT, "hello.toml").fill_in_answers({**ANSWERS, "address": "10.0.0.1"})
        )


@pytest.mark.parametrize(
    ("kind", "answer", "problem"),
    [
        ("free address", "192.168.1.9", ""),
        ("free address", "192.168.1", "'192.168.1' is not an IP address"),
        ("free address", "10.0.0.1 10.0.0.2", "one address is needed"),
        ("addresses", "9.9.9.9, 2620:fe::fe", ""),
        ("addresses", "", "an answer is required"),
        ("domain", "home.arpa", ""),
        ("host", "192.168.1.9", ""),
        ("host", "nas.lan", ""),
        ("host", "nas lan", "'nas lan' is not a host name or address; try lan"),
        ("serial port", "/dev/serial/by-id/usb-ITead_Sonoff-if00", ""),
        (
            "serial port",
            "/dev/ttyUSB0",
            "'/dev/ttyUSB0' is not a path under /dev/serial/by-id or a tcp://ADDRESS:PORT; try lan",
        ),
        ("time zone", "Europe/Berlin", ""),
        ("node", "pi1", ""),
        ("node", "pi7", "'pi7' is not one of pi1, pi2"),
        ("password", "two, words", ""),
        ("password", "two\nlines", "a password must be one line without control characters"),
        ("domain", "my home", "'my home' is not a domain; try lan"),
    ],
)
def test_an_answer_is_judged_by_its_kind(kind, answer, problem):
    assert RecipeQuestion("it", "It", kind, "lan").find_answer_problem(answer, ("pi1", "pi2")) == problem


@pytest.mark.parametrize(
    ("text", "wrong"),
    [
        ("title = 7", "this is not a service recipe"),
        ("no toml", "this is not a service recipe"),
        (TEXT.replace("{who}", "{whom}"), "whom"),
        (TEXT.replace('"domain"', '"wort"'), "wort"),
        (TEXT.replace("{who}", "{who:lsit}"), "lsit"),
        (TEXT.replace('"domain"', '"password"'), "greeting is a secret, so it is allowed only"),
        (TEXT.replace("all={greeting}", "all={random_key}"), "random_key is a secret, so it is allowed only"),
    ],
)
def test_what_is_no_recipe_is_refused(text, wrong):
    with pytest.raises(InventoryError, match=wrong):
        parse_service_recipe(text, "hello.toml")


def test_variables_of_shells_and_units_stay():
    text = TEXT.replace("all={greeting}", "all=${PORT} ${PORT:1} ${greeting}")
    assert (
        parse_service_recipe(text, "hello.toml")
        .fill_in_answers(ANSWERS)
        .files["hello.conf"]
        .endswith("=${PORT} ${PORT:1} $hello\n")
    )


def test_a_misspelt_section_is_refused():
    with pytest.raises(InventoryError, match=r'unknown key "file". Perhaps you mean "files"'):
        parse_service_recipe(TEXT.replace("[files]", "[file]"), "hello.toml")
