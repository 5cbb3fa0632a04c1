"""The filter for every folder that leaves a computer: a build's context, a mount, `cp`, `services copy`, a migration."""
