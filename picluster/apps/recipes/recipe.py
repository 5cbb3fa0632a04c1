"""A recipe for a service: a file `inventory/services/KEY.toml`, of which `picluster services add KEY` makes a part of an
inventory.

    title = "…"
    inventory = '''…'''       appended to the inventory
    then = "…"                what is left to do by hand, such as in the router
    untested = true           marks it in the list: no test runs it with its real program
    earlier = ["…"]           marks of the files and keys of its earlier releases (`renewal.py`)
    [questions]
    address = { words = "…", kind = "free address" }
    upstream = { words = "…", kind = "addresses", proposal = "9.9.9.9 1.1.1.1" }
    [files]
    "dns/dnsmasq.conf" = '''…'''     written beside the inventory
    [programs]
    "pihole/sync.py" = "pihole_sync.py"     the same, but copied unchanged from a file beside the recipe
    [secrets]
    "app-users" = "home:{password:mosquitto}"     written among the cluster's secrets

In the texts `{address}` stands for the answer, `{address:FORM}` for another form of it (`FORMS`). A line with an
answer of several addresses is repeated for each of them. `FACTS` has what a text may name without a question.
Variables of shells and units, such as `${PORT}`, stay as they are, unless a question has that name.
"""

from __future__ import annotations

import base64
import hashlib
import ipaddress
import json
import re
import tomllib
from collections.abc import Callable, Collection, Mapping
from dataclasses import asdict, field, replace

from picluster.apps.recipes.question import ADDRESSES, KINDS, PASSWORD, RecipeQuestion
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.errors import InventoryError, Mistake, PiclusterError
from picluster.inventory.loader import load
from picluster.inventory.value_reader import quote_value, suggest_option

ITERATIONS = 10_000
"""The rounds of PBKDF2; `mosquitto_passwd` has 101. More protect a short password better; the broker computes them at each
login, for a few milliseconds on a Pi."""


def hash_mosquitto_password(password: str, salt: bytes, iterations: int = ITERATIONS) -> str:
    """Hash a password as `mosquitto_passwd` does: type 7 (PBKDF2 with SHA-512), iterations, salt and hash.

    See man 1 mosquitto_passwd.
    """
    digest = hashlib.pbkdf2_hmac("sha512", password.encode(), salt, iterations)
    return f"$7${iterations}${base64.b64encode(salt).decode()}${base64.b64encode(digest).decode()}"


def _format_subnet_match(address: str) -> str:
    """Return an nftables match for senders in the /24, or for IPv6 the /64, of this address."""
    if ":" in address:
        return f"ip6 saddr {ipaddress.ip_network(f'{address}/64', strict=False)}"
    return f"ip saddr {ipaddress.ip_network(f'{address}/24', strict=False)}"


FORMS: Mapping[str, Callable[[str, bytes], str]] = {
    "list": lambda answer, _: json.dumps(answer.replace(",", " ").split()),
    "commas": lambda answer, _: ",".join(answer.replace(",", " ").split()),
    "semicolons": lambda answer, _: ";".join(answer.replace(",", " ").split()),
    "quoted": lambda answer, _: json.dumps(answer),
    "neighbours": lambda answer, _: _format_subnet_match(answer),
    "host": lambda answer, _: f"[{answer}]" if ":" in answer else answer,
    "version": lambda answer, _: "6" if ":" in answer else "4",
    "mosquitto": hash_mosquitto_password,
    "token": lambda answer, _: base64.b32encode(hashlib.sha256(answer.encode()).digest()[:15]).decode().lower(),
    "wireguard": lambda answer, _: base64.b64encode(hashlib.sha256(answer.encode()).digest()).decode(),
}
"""The functions that turn an answer and a salt into text, by the form's name. `list` gives a list of TOML, and `quoted` a
string of YAML, TOML and JSON."""


RANDOM_KEY = "random_key"
USUAL_KEEP = "usual_keep"
CARD_KEEP_S = 60
SSD_KEEP_S = 10
FACTS = ("members", "http_port", "alerts", USUAL_KEEP, RANDOM_KEY)
"""The nodes that run services, the port of picluster's pages, its alert rules for Prometheus, the `keep` that suits the
storage of its nodes, and a new key, which only `[secrets]` may have."""
KEYS = ("title", "inventory", "then", "untested", "earlier", "questions", "files", "programs", "secrets")
PLACEHOLDER = re.compile(r"\{(\w+)(?::(\w+))?\}")
FILE = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]*(?:/[A-Za-z0-9_][A-Za-z0-9._-]*)*")
"""A file below the inventory's folder: no part begins with a dot."""
SECRET = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")


@frozen_dataclass
class FilledRecipe:
    """A recipe with its answers in place."""

    inventory: str
    files: Mapping[str, str]
    then: str
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)


@frozen_dataclass
class ServiceRecipe:
    """A template for a service: its questions, its sections of the inventory, its files and its secrets."""

    key: str
    """The name of the recipe's file without `.toml`, which is also the name of its service, such as `dns`."""
    title: str
    inventory: str
    then: str
    """The text that says what is left to do by hand."""
    questions: tuple[RecipeQuestion, ...]
    files: Mapping[str, str]
    secrets: Mapping[str, str]
    untested: bool = False
    """Whether no test runs it with its real program."""
    programs: Mapping[str, str] = field(default_factory=dict)
    """The files that are copied unchanged, without answers filled in."""
    earlier: frozenset[str] = frozenset()
    """The fingerprints of the files and keys that earlier releases wrote differently."""

    @property
    def companions(self) -> list[str]:
        """The names of the recipe's other services, such as `pihole-sync`, which are of no use alone."""
        return [name for name in re.findall(r"(?m)^\[services\.([\w-]+)\]", self.inventory) if name != self.key]

    def fill_in_answers(self, answers: Mapping[str, str], salt: bytes = b"") -> FilledRecipe:
        """Return the recipe's texts with the answers in place. `salt` goes into the hashes of passwords, and differs each
        time."""
        list_questions = {question.name for question in self.questions if question.kind == ADDRESSES}
        skipped_questions = {question.name for question in self.questions if not question.is_applicable(answers)}

        def fill_template(text: str) -> str:
            """Return the text with the answers in place, and without the lines that use a skipped question."""
            lines = text.lstrip("\n").splitlines(keepends=True)
            applicable_lines = (
                line for line in lines if not any(name in skipped_questions for name, _ in PLACEHOLDER.findall(line))
            )
            return "".join(_fill_line(line, answers, list_questions, salt) for line in applicable_lines)

        files = {name: fill_template(text) for name, text in self.files.items()}
        secrets = {name: fill_template(text) for name, text in self.secrets.items()}
        return FilledRecipe(fill_template(self.inventory), {**files, **self.programs}, fill_template(self.then), secrets)


def parse_service_recipe(text: str, source: str, read_program: Callable[[str], str] = str) -> ServiceRecipe:
    """Parse and check the TOML text of a recipe. Raises InventoryError if it is invalid.

    `read_program` returns the text of a file in the recipe's folder. `source` is the recipe's path for error messages, and
    its file name without `.toml` becomes the recipe's key.
    """
    key = source.rpartition("/")[2].removesuffix(".toml")
    try:
        table = tomllib.loads(text)
        questions = tuple(RecipeQuestion(name, **fields) for name, fields in table.get("questions", {}).items())
        texts = (table["title"], table["inventory"], table["then"])
        files = {**table.get("files", {})}
        programs = {**table.get("programs", {})}
        secrets = {**table.get("secrets", {})}
        earlier = frozenset(table.get("earlier", ()))
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise _make_recipe_error(source, f"this is not a service recipe: {error}") from None
    if not all(isinstance(value, str) for value in (*texts, *files.values(), *programs.values(), *secrets.values())):
        raise _make_recipe_error(
            source, "this is not a service recipe: title, inventory, then, files and secrets must be strings"
        )
    for question in questions:
        if invalid_names := [name for name, value in asdict(question).items() if not isinstance(value, str)]:
            raise _make_recipe_error(
                source, f"{invalid_names[0]} of the question {question.name} is not a string. Put it in quotes"
            )
    if unknown := [name for name in table if name not in KEYS]:
        raise InventoryError(
            [Mistake(source, None, "", f"unknown key {quote_value(unknown[0])}", suggest_option(unknown[0], KEYS))]
        )
    if invalid_names := [name for name in programs.values() if not FILE.fullmatch(name)]:
        raise _make_recipe_error(source, f"{invalid_names[0]!r} is not a file in the recipe's folder")
    programs = {name: read_program(file) for name, file in programs.items()}
    recipe = ServiceRecipe(key, *texts, questions, files, secrets, bool(table.get("untested")), programs, earlier)
    if problem := _find_recipe_problem(recipe):
        raise _make_recipe_error(source, problem)
    return recipe


def _find_recipe_problem(recipe: ServiceRecipe) -> str:
    """Return the first mistake in a recipe's placeholders, conditions or file names, or "" if it has none."""
    kinds = {RANDOM_KEY: PASSWORD, **{question.name: question.kind for question in recipe.questions}}
    public_texts = (recipe.inventory, recipe.then, *recipe.files.values())
    matches = (match for text in (*public_texts, *recipe.secrets.values()) for match in PLACEHOLDER.finditer(text))
    placeholders = [(match[1], match[2]) for match in matches if not _is_shell_variable(match, {*kinds, *FACTS})]
    unknown = {name for name, _ in placeholders} - kinds.keys() - set(FACTS)
    unknown |= {form for _, form in placeholders if form} - FORMS.keys()
    unknown |= set(kinds.values()) - set(KINDS)
    if unknown:
        return f"the recipe has unknown placeholders, forms or kinds of questions: {', '.join(sorted(unknown))}"
    for index, question in enumerate(recipe.questions):
        earlier_names = [other.name for other in recipe.questions[:index] if other.kind != PASSWORD]
        if question.when and (question.kind == PASSWORD or str(question.when).partition("=")[0] not in earlier_names):
            return (
                f"the when key of {question.name} must start with the name of an earlier question; "
                "password questions cannot use this key"
            )
    if exposed_secrets := {
        name for text in public_texts for name, _ in PLACEHOLDER.findall(text) if kinds.get(name) == PASSWORD
    }:
        return f"{min(exposed_secrets)} is a secret, so it is allowed only in [secrets]"
    password_files = [question.secret for question in recipe.questions if question.kind == PASSWORD]
    if invalid_names := [name for name in (*recipe.secrets, *password_files) if not SECRET.fullmatch(name)]:
        return f"{invalid_names[0]!r} is not the name of a file in the cluster's secrets"
    if invalid_names := [name for name in (*recipe.files, *recipe.programs) if not FILE.fullmatch(name)]:
        return f"{invalid_names[0]!r} is not a file in the inventory's folder"
    return ""


def refuse_existing(inventory: Inventory, recipe: ServiceRecipe, source: str) -> None:
    """Raise PiclusterError if the inventory already has a service or an address with the recipe's name.

    `source` names the inventory's file in the error message.
    """
    names = {service.name for service in inventory.services}
    names |= {floating.name for floating in inventory.configuration.addresses}
    if recipe.key in names:
        raise PiclusterError(
            f"{source} already has {recipe.key}: change it there, or run picluster services renew {recipe.key}"
        )


def append_recipe_sections(text: str, source: str, filled: FilledRecipe) -> str:
    """Return the inventory's text with the recipe's sections appended. Raises InventoryError if the result is invalid.

    `source` names the inventory's file in the error message. Mistakes in the new sections get no line number, since the file
    does not have these lines.
    """
    line_end = "\r\n" if "\r\n" in text else "\n"
    new_text = text.rstrip("\r\n") + line_end * 2 + filled.inventory.replace("\n", line_end)
    try:
        load(new_text, source)
    except InventoryError as error:
        line_count = text.rstrip("\r\n").count("\n") + 1
        raise InventoryError(
            [replace(mistake, line=None) if (mistake.line or 0) > line_count else mistake for mistake in error.mistakes]
        ) from None
    return new_text


def _fill_line(line: str, answers: Mapping[str, str], list_questions: set[str], salt: bytes) -> str:
    """Return a template's line with the answers in place, repeated for each entry of an answer to one of `list_questions`.

    `salt` goes into the hashes of passwords.
    """
    list_name = next((name for name, form in PLACEHOLDER.findall(line) if name in list_questions and not form), None)
    if list_name is not None:
        entries = answers[list_name].replace(",", " ").split()
        other_lists = list_questions - {list_name}
        return "".join(_fill_line(line, {**answers, list_name: entry}, other_lists, salt) for entry in entries)

    def replace_placeholder(match: re.Match[str]) -> str:
        """Return the answer for a placeholder in the form that it asks for. A shell variable stays as it is."""
        if _is_shell_variable(match, answers):
            return match[0]
        return FORMS[match[2]](answers[match[1]], salt) if match[2] else answers[match[1]]

    return PLACEHOLDER.sub(replace_placeholder, line)


def _is_shell_variable(match: re.Match[str], questions: Collection[str]) -> bool:
    """Return whether a `{NAME}` is part of a variable `${NAME}` for which the recipe has no question.

    `match` is the placeholder within its line, and `questions` has the names of the recipe's questions.
    """
    return match.string.endswith("$", 0, match.start()) and match[1] not in questions


def _make_recipe_error(source: str, problem: str) -> InventoryError:
    """Return an InventoryError about the recipe file `source`, which points to a recipe that works."""
    return InventoryError([Mistake(source, None, "", problem, "For a working example, see inventory/services/dns.toml")])
