"""Days on which no Pi dies, played on a cluster and on its twin: one Pi with Docker. See docs/reference/data-rules.md.

Each container is a shell script that fsyncs two records per second, plus those that a connected client sends. The host's
kernel records each start and write. The next event starts when all apps work and have a successor, and `doctor` and
`status` show no ✗. The twin skips events that target a picluster daemon, and uses plain restic for backups. The cluster's
apps use the `services add` defaults. While one app stores a large file, the others must keep their successors.
"""
