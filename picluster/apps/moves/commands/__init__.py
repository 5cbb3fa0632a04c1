"""The parts of verbs that move apps."""
