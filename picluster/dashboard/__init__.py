"""A `ClusterSnapshot` drawn in a terminal, in an SVG, or as plain lines.

Drawing is a pure function of a snapshot, a size and a moment (for the blinking lamps). Every panel is a module that turns a
snapshot into lines of exactly the given width; `python -m tests.dashboard.preview nodes` shows one alone.
`screen` combines the panels; only `live` uses a terminal and a clock.

Three rules keep it readable everywhere. No information is in colour alone: each state has a glyph and a word. Colours are
mid-tones with enough contrast on white and on black; all else is the terminal's foreground, bold or dim. Each glyph has an
ASCII replacement of the same width, for terminals without Unicode.
"""
