"""What the writer writes, `tomllib` reads."""

import tomllib
from random import Random

from picluster.inventory.toml.writer import write_toml

TEXTS = ("a", "environment", "photos.home", "", 'say "\\"', "two\nlines\x7f\0", "é😀", "long " * 20)


def draw_table(random, depth):
    return {key: draw_value(random, depth) for key in random.sample(TEXTS, random.randrange(5))}


def draw_value(random, depth):
    if depth and random.random() < 0.5:
        return draw_table(random, depth - 1)
    if depth and random.random() < 0.3:
        return [draw_value(random, depth - 1) for _ in range(random.randrange(4))]
    return random.choice((*TEXTS, True, False, -3, 1.5))


def test_any_tables_are_read_as_they_were_written():
    for seed in range(300):
        tables = draw_table(Random(seed), 4)
        assert tomllib.loads(write_toml(tables)) == tables, seed
