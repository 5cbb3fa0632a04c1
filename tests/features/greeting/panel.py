from picluster.core.console.canvas import Panel
from picluster.core.console.palette import PLAIN


def draw(_snapshot, frame, height):
    return [frame.row(("hello", PLAIN))][:height]


PART = Panel(draw, lambda _snapshot, _frame: (1,))
