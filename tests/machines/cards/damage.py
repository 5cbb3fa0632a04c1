"""What a card does to a file whose blocks it has not written."""

import os


def lose(file):
    file.unlink()


def empty(file):
    os.truncate(file, 0)


def fill_with_zeros(file):
    file.write_bytes(bytes(file.stat().st_size))


DAMAGES = (lose, empty, fill_with_zeros)
