"""Reads what Traefik's middlewares do to a request."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from picluster.apps.routes.route import Access, Login
from picluster.apps.routes.traefik_settings import (
    Options,
    Traefik,
    find_unknown_option,
    has_option,
    qualify_name,
    split_list,
)
from picluster.errors import PiclusterError
from picluster.inventory.site_users import LOCKED, SHA_CRYPT, find_hash_problem, needs_password_file, parse_users

REDIRECT_NAME = re.compile(r"redirect[-_]?(?:to[-_]?)?(?:https|ssl|scheme)|(?:https|ssl)[-_]?(?:redirect|only)|to[-_]?https")
"""These are the usual names of a redirect, where its definition cannot be seen."""
WELL_KNOWN_PATHS = re.compile(
    r"\^?(?:https?\??://(?:\(\.[*+]\)|\(\[\^/\][*+]\)|[\w.\\-]+))?/\\?\.well-known/(?:[^|()]|\([^()]*\))*"
)
"""An expression that matches only below /.well-known (RFC 8615), as Nextcloud's does. Such a redirect guards nothing."""
HARMLESS_HEADER_OPTION = re.compile(
    r"(?:customresponseheaders|accesscontrol|sts|contentsecuritypolicy|sslproxyheaders).*|customrequestheaders\.x-forwarded-proto"
    r"|forcestsheader|framedeny|customframeoptionsvalue|contenttypenosniff|browserxssfilter|custombrowserxssvalue|sslredirect"
    r"|(?:referrer|permissions|feature)policy|addvaryheader|hostsproxyheaders"
)
"""A program may trust any other header of a request, which visitors could then write themselves."""


@dataclass
class Middlewares:
    """Works out the logins, address limits and redirects of a Traefik's middlewares."""

    traefik: Traefik
    definitions: Mapping[str, Sequence[Options]]
    """The options of each middleware, by a name such as `login@docker`. Several containers or files can define one name."""
    _results: dict[str, Access] = field(default_factory=dict)

    def read_list(self, names: str, provider: str) -> Access:
        """Return the combined access rules of a comma-separated list of middlewares, as a router of that provider names
        them."""
        access = Access()
        for name in (qualify_name(name, provider) for name in split_list(names)):
            if name not in self._results:
                self._results[name] = Access(objection=f"the middleware {name} is a chain that includes itself")
                self._results[name] = self._read_middleware(name)
            access = access.combine(self._results[name])
        return access

    def _read_middleware(self, full_name: str) -> Access:
        """Return the access rules of one middleware, with an objection if it is undefined, ambiguous or unsupported. If
        Traefik's settings are unknown, an undefined one that is named like a redirect counts as a redirect to HTTPS.

        `full_name` is its `NAME@PROVIDER`.
        """
        name, _, provider = full_name.partition("@")
        title = f"the middleware {full_name.removesuffix('@docker')}"
        definitions = self.definitions.get(full_name)
        if not definitions:
            if REDIRECT_NAME.fullmatch(name.lower()) and not self.traefik.is_known:
                return Access(redirects_to_https=True)
            return Access(objection=f"{title} may require a login (its definition was not found)")
        kinds = {key.partition(".")[0] for key in definitions[0]}
        if len(kinds) > 1 or any(other != definitions[0] for other in definitions):
            return Access(objection=f"{title} has several definitions")
        kind = kinds.pop()
        options = {key.partition(".")[2]: value for key, value in definitions[0].items()}
        try:
            return self._convert_middleware(name, provider, kind, options)
        except PiclusterError as error:
            return Access(objection=f"{title} ({kind}) may restrict access, and {error}")

    def _convert_middleware(self, name: str, provider: str, kind: str, options: Options) -> Access:
        """Return the access rules of a chain, a login, a list of allowed addresses or a redirect to HTTPS.

        Harmless headers, compression, buffering and retries only count as lost effects. Raises PiclusterError for any other
        kind, and for options that sites lack. `provider`, such as `docker`, has defined the middleware, and is assumed for
        the members of a chain that name none.
        """
        match kind:
            case "chain":
                _refuse_unknown_options(options, "middlewares")
                return self.read_list(options.get("middlewares", ""), provider)
            case "basicauth":
                return self._read_basic_auth(name, options)
            case "ipallowlist" | "ipwhitelist":
                return _read_ip_allow_list(options)
            case "redirectscheme" if options.get("scheme") == "https":
                return Access(redirects_to_https=True)
            case "redirectregex" | "replacepathregex" if WELL_KNOWN_PATHS.fullmatch(options.get("regex", "")):
                return Access(lost_effects=(f"the middleware {name}, which clients use to find services at /.well-known",))
            case "headers":
                _refuse_unknown_options(options, *filter(HARMLESS_HEADER_OPTION.fullmatch, options))
            case "compress" | "buffering" | "retry":
                pass
            case _:
                raise PiclusterError("sites have no equivalent")
        return Access(lost_effects=(f"the middleware {name} ({kind})",))

    def _read_basic_auth(self, name: str, options: Options) -> Access:
        """Return the login of a `basicauth` middleware, in which users with unusable hashes are locked. Raises
        PiclusterError."""
        _refuse_unknown_options(options, "users", "usersfile", "realm", "removeheader")
        lines = [self.traefik.read_text(options["usersfile"])] if options.get("usersfile") else []
        hashes = parse_users("\n".join([*lines, *split_list(options.get("users", ""))]), "its users")
        if not hashes:
            raise PiclusterError("it has no users")
        for user, password_hash in hashes.items():
            is_unknown = find_hash_problem(password_hash) and not needs_password_file(password_hash)
            if is_unknown or SHA_CRYPT.fullmatch(password_hash):  # Traefik accepts no SHA-crypt
                hashes[user] = LOCKED
        lost_effects = ("hiding the login from the app",) if has_option(options, "removeheader") else ()
        return Access(Login(name, hashes), lost_effects=lost_effects)


def _read_ip_allow_list(options: Options) -> Access:
    """Return the access rule with the networks that an `ipallowlist` middleware lets in. Raises PiclusterError."""
    _refuse_unknown_options(options, "sourcerange", "rejectstatuscode")
    entries = split_list(options.get("sourcerange", ""))
    if not entries or not all(re.fullmatch(r"[0-9a-fA-F.:]+(?:/[0-9]+)?", entry) for entry in entries):
        raise PiclusterError("its addresses cannot be parsed")
    try:
        return Access(allow=tuple(dict.fromkeys(ipaddress.ip_network(entry, strict=False) for entry in entries)))
    except ValueError:
        raise PiclusterError("its addresses cannot be parsed") from None


def _refuse_unknown_options(options: Options, *known_options: str) -> None:
    """Raise PiclusterError if there is an option that is neither one of `known_options` nor below one."""
    if unknown := find_unknown_option(options, *known_options):
        raise PiclusterError(f"sites do not support its option {unknown}")
