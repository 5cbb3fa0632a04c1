# How containers start, end and stop. `main` reports, and once more after the app was stopped and started.
x-base: &base
  image: ${REGISTRY}/plain:1
  volumes: ["log:/log"]
services:
  main:
    <<: *base
    restart: unless-stopped
    ports: ["8080:8080"]
    depends_on: [database]
    command:
      - sh
      - -c
      - |
        trap 'exit 0' TERM
        timeout 2 wget -q -O /dev/null database:5432/say || { echo no database; exit 1; }
        serve 8080; echo >>/log/main
        if [ ! -e /log/reported ]; then
          until [ -e /log/impatient -a -e /log/after_health -a -e /log/first_check -a -e /log/own_files ] \
            && [ $$(wc -l </log/worker) -gt 2 -a $$(wc -l </log/retried) -gt 2 -a $$(wc -l </log/checks) -gt 3 ]; do sleep 1 & wait; done
          sleep 10 & wait
          for name in main database job quiet_job unhealthy impatient retried crashed hungry; do count runs_of_$$name $$name; done
          for name in own_files image_volume after_job after_health; do say $$name $$(cat /log/$$name); done
          try worker_is_restarted test $$(wc -l </log/worker) -gt 2
          say checks_of_the_image $$(tail -n 2 /log/checks | awk '{gap = $$1 - last; last = $$1} END {print (gap >= 5 && gap <= 15) ? "in time" : gap}')
          try waits_for_the_interval test $$(($$(cat /log/first_check) - $$(cat /log/eager))) -ge 18
          try disabled_check_runs test -e /log/disabled/checks
          touch /log/reported; say end_of_lives
        else
          for turn in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15; do [ $$(wc -l </log/job) -gt 1 ] || sleep 3; done
          say stop_signal $$(cat /log/signal); say stop_order $$(cat /log/order); count runs_of_job_after_restart job
          say killed_after $$(awk '{time = $$2 - $$1} END {print (time >= 8 && time <= 11) ? "10 s" : time}' /log/deaf)
          say end_of_restart
        fi
        trap 'sleep 1; echo main >>/log/order; exit 0' TERM; sleep 9999 & wait
  database:  # its first start takes long, and its server answers for a moment in between
    <<: *base
    restart: unless-stopped
    healthcheck: {test: [CMD-SHELL, "test ! -e /loading"], interval: 2s, retries: 2}
    command:
      - sh
      - -c
      - |
        trap 'echo database >>/log/order; exit 0' TERM; echo >>/log/database
        [ -e /log/reported ] || { sleep 3; touch /loading; for table in 1 2 3 4 5; do echo table; sleep 5; done; rm /loading; }
        serve 5432; sleep 9999 & wait
  job:
    <<: *base
    restart: "no"
    command: [sh, -c, 'sleep 2; echo >>/log/job']
  quiet-job:
    <<: *base
    command: [sh, -c, 'echo >>/log/quiet_job']
  prepare:
    <<: *base
    command: [sh, -c, 'sleep 3; touch /log/prepared']
  slow:
    <<: *base
    restart: always
    healthcheck: {test: [CMD, test, -e, /ready], interval: 2s, start_period: 30s}
    command: [sh, -c, 'sleep 4; touch /ready /log/healthy; exec idle']
  patient:
    <<: *base
    restart: always
    depends_on: {prepare: {condition: service_completed_successfully}, slow: {condition: service_healthy}}
    command: [sh, -c, 'ls /log/prepared >/log/after_job; ls /log/healthy >/log/after_health; exec idle']
  eager:
    <<: *base
    restart: always
    healthcheck: {test: [CMD-SHELL, "test -e /checked || { date +%s >/log/first_check; touch /checked; }"], interval: 20s}
    command: [sh, -c, 'date +%s >/log/eager; exec idle']
  worker:  # ends on purpose
    <<: *base
    restart: always
    command: [sh, -c, "trap 'exit 0' TERM; echo >>/log/worker; sleep 11 & wait"]
  unhealthy:  # for a while, and not after the restart of the app
    <<: *base
    restart: unless-stopped
    healthcheck: {test: [CMD-SHELL, "test ! -e /ill"], interval: 2s, retries: 2}
    command: [sh, -c, "trap 'exit 0' TERM; echo >>/log/unhealthy; [ -e /log/reported ] && exec idle; sleep 5 & wait; touch /ill; sleep 15 & wait; rm /ill; exec idle"]
  impatient:
    <<: *base
    restart: unless-stopped
    command: [sh, -c, 'echo >>/log/tries; [ $$(wc -l </log/tries) -gt 5 ] || exit 1; echo >>/log/impatient; exec idle']
  retried:
    <<: *base
    restart: on-failure
    command: [sh, -c, 'echo >>/log/retried; [ $$(wc -l </log/retried) -gt 2 ]']
  crashed:
    <<: *base
    command: [sh, -c, 'echo >>/log/crashed; [ $$(wc -l </log/crashed) -gt 1 ] || exit 1; exec idle']
  hungry:  # one of its processes needs too much
    <<: *base
    restart: always
    mem_limit: 16m
    memswap_limit: 16m
    command: [sh, -c, 'echo >>/log/hungry; head -c 100000000 /dev/zero | tail -c 90000000 >/dev/null; exec idle']
  once:  # crashes once
    <<: *base
    image: ${REGISTRY}/declares:1
    restart: unless-stopped
    command:
      - sh
      - -c
      - |
        [ -e /log/has_crashed ] || { touch /log/has_crashed /mine /data/mine; exit 1; }
        { [ -e /mine ] && echo kept || echo gone; } >/log/own_files; ls /data >/log/image_volume; exec idle
  unchecked:
    image: ${REGISTRY}/declares:1
    restart: always
    healthcheck: {disable: true}
    volumes: ["log:/all"]
    command: [sh, -c, 'mkdir -p /all/disabled; (while sleep 2; do cp /log/checks /all/disabled; done 2>/dev/null &); exec idle']
  signalled:
    <<: *base
    image: ${REGISTRY}/user:1
    restart: always
    command: [sh, -c, "trap 'echo USR1 >/log/signal; exit 0' USR1; trap 'echo TERM >/log/signal; exit 0' TERM; sleep 9999 & wait"]
  deaf:
    <<: *base
    restart: always
    command:
      - sh
      - -c
      - |
        [ ! -e /log/deaf ] || exec idle
        trap 'asked=$$(date +%s)' TERM; sleep 9999 & wait
        while :; do echo $$asked $$(date +%s) >>/log/deaf; sleep 0.5; done
volumes:
  log:
