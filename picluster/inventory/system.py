"""The section `[system]`: settings of every node's operating system that the cluster itself does not need.

A missing key leaves the setting unchanged.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable

from picluster.core.model.inventory import System, WifiNetwork
from picluster.inventory.value_reader import Table, quote_value

TIME_ZONE = re.compile(r"UTC|[A-Z][A-Za-z0-9_+-]*(?:/[A-Z][A-Za-z0-9_+-]*){1,2}")
"""`Area/City` or `Area/Region/City`: the names of the time zone database (its file `theory.html`). Its names of one word,
such as `CET`, are old names or no places, except for `UTC`."""
LOCALE = re.compile(r"[a-z]{2,3}_[A-Z]{2}\.UTF-8")
"""A language (ISO 639), a country (ISO 3166) and UTF-8."""
LOCALE_PARTS = re.compile(r"([a-zA-Z]{2,3})[_-]([a-zA-Z]{2})(?:[.@ ].*)?")
COUNTRY = re.compile(r"[A-Z]{2}")
PACKAGE = re.compile(r"[a-z0-9][a-z0-9+.-]+")
"""A package name according to Debian Policy, section 5.6.1."""
LONGEST_SSID = 32
"""The maximum length of a Wi-Fi name in bytes (IEEE 802.11, section 9.4.2.2)."""
SECRET = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")


def read_system(section: Table) -> System:
    """Read and check the section `[system]`: time zone, locale, Wi-Fi and extra packages."""
    zone_example = '"Europe/Berlin"; "timedatectl list-timezones" lists them all'
    time_zone = _read_matching_text(section, "time_zone", TIME_ZONE, "time zone", zone_example, _guess_time_zone)
    locale = _read_matching_text(section, "locale", LOCALE, "locale", '"de_DE.UTF-8"', _guess_locale)
    country_example = '"DE" or "GB": two capital letters, as in ISO 3166'
    country = _read_matching_text(section, "wifi_country", COUNTRY, "country", country_example, _guess_country)
    wifi = _read_wifi(section)
    if wifi is not None and "wifi_country" not in section:
        example = 'wifi_country = "DE"'
        section.add("wifi", "a Pi keeps Wi-Fi off until a country is set", f"Add a line such as {example} to [system]")
    return System(time_zone, locale, country, read_packages(section, '["htop", "tmux"]'), wifi)


def _read_matching_text(
    section: Table, key: str, pattern: re.Pattern[str], label: str, example: str, guess_spelling: Callable[[str], str]
) -> str | None:
    """Return the text of a key, or None if it is missing or does not match the pattern, which is a mistake.

    `guess_spelling` corrects a wrong value. Its result is only suggested, since agents accept no other form.
    """
    value = section.read_string(key, example)
    if value is not None and not pattern.fullmatch(value):
        spelling = guess_spelling(unicodedata.normalize("NFKC", value).strip().rstrip("."))
        section.add(
            key,
            f"{quote_value(value)} is not a {label}",
            f"Set {key} = {quote_value(spelling) if pattern.fullmatch(spelling) else example}",
        )
        return None
    return value


def _guess_time_zone(text: str) -> str:
    """Return the probable spelling of a mistyped time zone: `america/new york` becomes `America/New_York`."""
    parts = (re.split(r"[ _]+", part) for part in re.split(r"\s*/\s*", text))
    return "/".join("_".join(f"{word[:1].upper()}{word[1:]}" for word in words) for words in parts)


def _guess_locale(text: str) -> str:
    """Return the probable spelling of a mistyped locale, such as `de_DE.UTF-8` for `de-de`, or an empty string."""
    parts = LOCALE_PARTS.fullmatch(text)
    return f"{parts[1].lower()}_{parts[2].upper()}.UTF-8" if parts else ""


def _guess_country(text: str) -> str:
    return text.upper()


def read_packages(section: Table, example: str) -> tuple[str, ...]:
    """Return the list `packages` of a section, and record a mistake for each name that apt would not accept. Such names are
    still returned. `example` is a valid value that a mistake suggests, not a default."""
    packages = section.read_names("packages", example) or ()
    for name in packages:
        if not PACKAGE.fullmatch(name):
            rule = "lower-case letters, digits, plus signs, hyphens and dots"
            section.add("packages", f"{quote_value(name)} is not a package name", f"Omit the version, and use only {rule}")
    return packages


def _read_wifi(section: Table) -> WifiNetwork | None:
    """Read `[system.wifi]`. Return None if that section or its `ssid` is missing. A missing or invalid `ssid`, and a
    `secret` that is no file name, are recorded as mistakes."""
    wifi = section.find_section("wifi")
    if wifi is None:
        return None
    ssid = wifi.read_string("ssid", '"home"', required=True)
    if ssid is not None and (not 1 <= len(ssid.encode()) <= LONGEST_SSID or "\0" in ssid):
        wifi.add("ssid", f"{quote_value(ssid)} is not a Wi-Fi name", f"Use the network's name, 1 to {LONGEST_SSID} bytes")
    secret = wifi.read_string("secret", '"wifi"')
    if secret is not None and not SECRET.fullmatch(secret):
        fix = 'Put the passphrase in a file in the cluster\'s secrets, and set the file name here: secret = "wifi"'
        wifi.add("secret", f"{quote_value(secret)} is not a file name", fix)
    hidden = wifi.read_flag("hidden", default=False)
    return None if ssid is None else WifiNetwork(ssid, secret, hidden)
