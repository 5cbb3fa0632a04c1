# Containers that never work, beside one that does.
x-base: &base
  image: ${REGISTRY}/plain:1
  volumes: ["log:/log"]
services:
  main:
    <<: *base
    restart: always
    ports: ["8081:8080"]
    command:
      - sh
      - -c
      - |
        trap 'exit 0' TERM; serve 8080; echo >>/log/main; sleep 60 & wait
        for name in main never limited; do count starts_of_$$name $$name; done
        say pauses $$(awk '{gap = $$1 - last; last = $$1} END {print (NR >= 6 && NR <= 11 && gap >= 3) ? "grow" : NR " " gap}' /log/always)
        say end_of_fails; exec idle
  never: {<<: *base, restart: "no", command: [sh, -c, 'echo >>/log/never; exit 1']}
  limited: {<<: *base, restart: "on-failure:2", command: [sh, -c, 'echo >>/log/limited; exit 1']}
  always: {<<: *base, restart: always, command: [sh, -c, 'date +%s >>/log/always; exit 1']}
volumes:
  log:
