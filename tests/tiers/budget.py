"""Chooses the stories of a landing, by recorded durations. A change orders the queue, and never makes the run longer."""

from hashlib import sha256

from tests.tiers.stories import FIXED, ON_MACHINES, file_of, folders_of

BUDGET_S = 25 * 60
RESERVE_S = 150
"""Is not planned: no run takes what the last one took, and one lab ends before the other."""
STAGES = ("prepare", "demo", "check", "bare", "test")
"""All that is no story."""
STACKS, LABS = 3, 2
"""How many scenarios, and how many labs, two cores carry."""
COLLECTING_S = 40
UNRECORDED_S = 240
"""A new story counts as a long one."""


def cost_s(stories, durations):
    """What they add to the run."""
    return sum(durations.get(story, UNRECORDED_S) / (LABS if story.startswith(ON_MACHINES) else STACKS) for story in stories)


def room_s(durations):
    """For all stories, the fixed ones too."""
    return BUDGET_S - RESERVE_S - COLLECTING_S - sum(durations[stage] for stage in STAGES)


def room_left_s(spent_s, planned_s, filling_s=0):
    """Recorded seconds that still fit, on a machine that has needed `spent_s` for what was `planned_s`.

    The part `filling_s` went into the caches of a new machine, and says nothing about its speed.
    """
    return (BUDGET_S - RESERVE_S - spent_s) / max(1, (spent_s - filling_s) / planned_s)


def queue(stories, changes, seed):
    """First those whose own file has changed, then those whose code has changed most, then the rest in an order that
    follows from the seed. `changes` are numbers of lines by path."""

    def rank(story):
        folders = tuple(folders_of(story))
        lines = sum(count for path, count in changes.items() if path.startswith(folders))
        return file_of(story) not in changes, -lines, sha256(f"{seed} {story}".encode()).digest()

    return sorted(stories, key=rank)


def choose(queued, durations, most_s):
    """The fixed ones, and in their order all others that still fit."""
    chosen = [story for story in queued if story.startswith(FIXED)]
    for story in queued:
        if story not in chosen and cost_s([*chosen, story], durations) <= most_s:
            chosen.append(story)
    return chosen
