"""The inventory: the file in which a user describes a cluster, read into frozen values.

`load` takes text, and reads only the Compose files of apps. A text with mistakes raises one InventoryError that lists them
all, each with its line, its key, what is wrong and how to fix it. Reading order: `keys` (all keys), `loader` (how the
sections are combined), then a module for each section.
"""

from picluster.inventory.loader import load

__all__ = ["load"]
