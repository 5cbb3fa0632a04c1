"""What many apps write to the cards, what they cost the processor, and how soon they answer after a power cut.

A fourth Pi runs the same Compose files under Docker, at the same time. docs/project/benchmarks.md has the method.
"""
