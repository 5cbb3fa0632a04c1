"""HTML as a type of its own, so that text is always escaped once: `element` escapes all that is not `Markup`."""

from __future__ import annotations

from html import escape

VOID = ("br", "link", "meta")
"""Elements without content (HTML Living Standard, section 13.1.2)."""


class Markup(str):
    """Text that is already HTML."""

    __slots__ = ()


def element(name: str, /, *inside: str | None, **attributes: str | None) -> Markup:
    """`element("p", "pi1 < pi2", kind="note")` is `<p class="note">pi1 &lt; pi2</p>`: `kind` is the attribute `class`, a
    keyword in Python, and underscores become hyphens. None is left out."""
    words = [name]
    for key, value in attributes.items():
        if value is not None:
            words.append(f'{"class" if key == "kind" else key.replace("_", "-")}="{escape(value)}"')
    opened = f"<{' '.join(words)}>"
    return Markup(opened if name in VOID else f"{opened}{together(*inside)}</{name}>")


def together(*pieces: str | None) -> Markup:
    """The pieces joined, text escaped."""
    return Markup("".join(piece if isinstance(piece, Markup) else escape(piece) for piece in pieces if piece is not None))
