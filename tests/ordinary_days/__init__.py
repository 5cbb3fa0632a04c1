"""Days on which no Pi dies, played on a cluster and on its twin: one Pi with Docker. See docs/concepts/data-safety.md."""
