"""Checks that countries and time zones exist, and suggests the right ones.

Agents accept any value of the right form, since a running cluster must not stop because of a name. Users are warned before a
card is written, and by `picluster check`.
"""

from __future__ import annotations

import difflib
from collections.abc import Collection, Iterator, Mapping

from picluster.errors import Mistake
from picluster.inventory.keys import collect_inventory_keys
from picluster.inventory.loader import load
from picluster.inventory.system import read_system
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml
from picluster.inventory.value_reader import Findings, Table, quote_value

COUNTRIES = """
AD AE AF AG AI AL AM AO AQ AR AS AT AU AW AX AZ BA BB BD BE BF BG BH BI BJ BL BM BN BO BQ BR BS BT BV BW BY BZ CA CC CD
CF CG CH CI CK CL CM CN CO CR CU CV CW CX CY CZ DE DJ DK DM DO DZ EC EE EG EH ER ES ET FI FJ FK FM FO FR GA GB GD GE GF
GG GH GI GL GM GN GP GQ GR GS GT GU GW GY HK HM HN HR HT HU ID IE IL IM IN IO IQ IR IS IT JE JM JO JP KE KG KH KI KM KN
KP KR KW KY KZ LA LB LC LI LK LR LS LT LU LV LY MA MC MD ME MF MG MH MK ML MM MN MO MP MQ MR MS MT MU MV MW MX MY MZ NA
NC NE NF NG NI NL NO NP NR NU NZ OM PA PE PF PG PH PK PL PM PN PR PS PT PW PY QA RE RO RS RU RW SA SB SC SD SE SG SH SI
SJ SK SL SM SN SO SR SS ST SV SX SY SZ TC TD TF TG TH TJ TK TL TM TN TO TR TT TV TW TZ UA UG UM US UY UZ VA VC VE VG VI
VN VU WF WS YE YT ZA ZM ZW
"""
"""The country codes of ISO 3166-1, as in the time zone database's `iso3166.tab`."""
MISTAKEN_CODES: Mapping[str, tuple[str, str]] = {
    "UK": ("GB", "the United Kingdom"),
    "EN": ("GB", "the United Kingdom"),
    "EL": ("GR", "Greece"),
    "JA": ("JP", "Japan"),
    "KO": ("KR", "Korea"),
    "SP": ("ES", "Spain"),
    "CS": ("CZ", "Czechia"),
    "DA": ("DK", "Denmark"),
}
"""Codes that are often mistaken for a country's: those of languages and top-level domains."""
CITIES: Mapping[str, str] = {
    **dict.fromkeys(("Munich", "Hamburg", "Frankfurt", "Cologne", "Stuttgart", "Leipzig", "Bonn"), "Europe/Berlin"),
    **dict.fromkeys(("Geneva", "Basel", "Bern"), "Europe/Zurich"),
    **dict.fromkeys(("Manchester", "Edinburgh", "Birmingham", "Glasgow", "Cardiff"), "Europe/London"),
    **dict.fromkeys(("Lyon", "Marseille", "Toulouse", "Lille"), "Europe/Paris"),
    **dict.fromkeys(("Milan", "Naples", "Turin", "Florence"), "Europe/Rome"),
    **dict.fromkeys(("Barcelona", "Valencia", "Seville"), "Europe/Madrid"),
    **dict.fromkeys(("Rotterdam", "The_Hague", "Utrecht"), "Europe/Amsterdam"),
    **dict.fromkeys(("Graz", "Salzburg", "Linz"), "Europe/Vienna"),
    **dict.fromkeys(("Krakow", "Gdansk"), "Europe/Warsaw"),
    **dict.fromkeys(("Boston", "Washington", "Miami", "Atlanta", "Philadelphia"), "America/New_York"),
    **dict.fromkeys(("Houston", "Dallas", "Austin"), "America/Chicago"),
    **dict.fromkeys(("San_Francisco", "Seattle", "San_Diego", "Portland"), "America/Los_Angeles"),
    **dict.fromkeys(("Ottawa", "Quebec"), "America/Toronto"),
    **dict.fromkeys(("Beijing", "Shenzhen", "Guangzhou"), "Asia/Shanghai"),
    **dict.fromkeys(("Mumbai", "Delhi", "New_Delhi", "Bangalore", "Chennai"), "Asia/Kolkata"),
    **dict.fromkeys(("Osaka", "Kyoto"), "Asia/Tokyo"),
    "Canberra": "Australia/Sydney",
    "Wellington": "Pacific/Auckland",
}
"""Cities without their own time zone, and the zones that they belong to."""


def validate_regions(text: str, source: str, zones: Collection[str]) -> list[Mistake]:
    """Validate an inventory, and return a mistake for its country and its time zone if they do not exist. `source` is the
    inventory's path, which mistakes name and from which apps' files are found.

    `zones` are the names in the time zone database, or empty if this machine has none. Raises InventoryError if the text is
    no valid inventory.
    """
    load(text, source)
    return find_unknown_regions(text, source, zones)


def find_unknown_regions(text: str, source: str, zones: Collection[str]) -> list[Mistake]:
    """Return a mistake for the Wi-Fi country and the time zone of a valid inventory, if they do not exist.

    Only `[system]` is read. The time zone is not checked if `zones` is empty.
    """
    findings = Findings(source, normalize_toml_text(text), collect_inventory_keys())
    tables = {"system": parse_toml(normalize_toml_text(text), source).get("system", {})}
    system = read_system(Table(findings, tables).section("system"))
    if system.wifi_country is not None and system.wifi_country not in COUNTRIES.split():
        code, name = MISTAKEN_CODES.get(system.wifi_country, ("", ""))
        fix = f'{name[:1].upper()}{name[1:]} is "{code}"' if code else 'Use an ISO 3166 code, such as "DE" or "GB"'
        findings.add(("system", "wifi_country"), f"{quote_value(system.wifi_country)} is not a country code", fix)
    if system.time_zone is not None and zones and system.time_zone not in zones:
        suggestions = " or ".join(quote_value(zone) for zone in _suggest_time_zones(system.time_zone, zones))
        fix = f"Use {suggestions}" if suggestions else "`timedatectl list-timezones` lists them all"
        findings.add(("system", "time_zone"), f"there is no time zone {quote_value(system.time_zone)}", fix)
    return findings.mistakes


def _suggest_time_zones(name: str, zones: Collection[str]) -> Iterator[str]:
    """Yield up to two existing time zones that an unknown name probably means."""
    city = name.rpartition("/")[2]
    by_lower_case = {zone.lower(): zone for zone in zones}
    if city in CITIES:
        yield CITIES[city]
    elif name.lower() in by_lower_case:
        yield by_lower_case[name.lower()]
    elif same_city := [zone for zone in sorted(zones) if zone.rpartition("/")[2] == city and "/" in zone]:
        yield same_city[0]
    else:
        yield from difflib.get_close_matches(name, sorted(zones), n=2, cutoff=0.75)
