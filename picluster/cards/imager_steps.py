"""The steps by which a user writes a prepared image with Raspberry Pi Imager, where picluster cannot write cards itself."""

from __future__ import annotations

IMAGER_URL = "https://www.raspberrypi.com/software/"


def describe_imager_steps(node: str, file: str) -> list[str]:
    """Return numbered instructions for writing a node's image file to its card with Raspberry Pi Imager."""
    steps = (
        f"Insert the card for {node} into this computer and start Raspberry Pi Imager ({IMAGER_URL}).",
        "Device: choose the model of the Pi.",
        f'Operating system: choose "Use custom", at the end of the list, and open {file}',
        "Storage: choose the card. Check its size, because all data on it will be lost.",
        "If Imager offers customisation, skip it: the image already has its name, user and keys.",
        "Click Write. If the computer then offers to format or initialise the card, decline.",
        f"Put the card into {node} and turn it on.",
    )
    return [f"The card for {node}:", *(f"  {number}. {step}" for number, step in enumerate(steps, 1))]
