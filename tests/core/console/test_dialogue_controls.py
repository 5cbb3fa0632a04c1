"""Log lines of a rehearsal and names of files cannot steer the terminal."""

from picluster.core.console.dialogue import show_lines, show_message


def test_control_characters_are_shown_and_not_obeyed(capsys):
    show_lines("it ended: \x1b]0;title\x07\x9b2J\rdone\n\tnext")
    show_message("pi1: \x1b[2J")
    assert capsys.readouterr() == ("it ended: \\x1b]0;title\\x07\\x9b2J\\x0ddone\n\tnext\n", "pi1: \\x1b[2J\n")
