"""Puts images on cards: downloads, checks, writes, reads back and customises them.

Web servers, the cache, containers and devices are adapters, which the command line passes in. Reading order:

    source          an image's content, from the cache or from a file
    fetch           downloads a recipe's newest release into the cache and checks it; fetch_progress reports it
    boot_partition  writes one node's settings to the boot partition; verify compares them
    flash           writes many cards from one image: stream is shared, card_writer writes one card, card_progress reports it

Raspberry Pi Imager is not used: its command line writes one card at a time, makes its own instance id, and verifies before
it customises.

docs/guides/cards.md is the page for users.
"""
