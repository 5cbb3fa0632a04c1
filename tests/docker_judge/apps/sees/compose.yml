# What containers see.
include: [included.yml]
x-base: &base
  image: ${REGISTRY}/plain:1
  restart: unless-stopped
services:
  plain:
    <<: *base
    networks: [front, back, common]
    depends_on: [store, included, first-server, second-server]
    environment: {NEIGHBOUR: "${NEIGHBOUR}"}
    links: ["store:linked"]
    dns: [172.31.7.11, 172.31.7.12]
    command:
      - sh
      - -c
      - |
        sleep 3
        say capabilities $$(awk '/CapEff/ {print $$2}' /proc/self/status)
        say seccomp $$(awk '/^Seccomp:/ {print $$2}' /proc/self/status)
        say user $$(id -u):$$(id -g); say process $$$$; say folder $$PWD; say home $$HOME; say umask $$(umask)
        say variables $$(env | cut -d= -f1 | sort)
        say shm $$(df -m /dev/shm | awk 'END {print $$2}')
        say first_low_port $$(cat /proc/sys/net/ipv4/ip_unprivileged_port_start)
        say ping_groups $$(cat /proc/sys/net/ipv4/ping_group_range)
        say name_server $$(awk '/^nameserver/ {print $$2}' /etc/resolv.conf)
        try ping ping -c 1 127.0.0.1; try mknod mknod /tmp/null c 1 3; try terminal test -t 0
        try dockerenv test -e /.dockerenv; try writes_sysctl sh -c 'echo 9 >/proc/sys/net/core/somaxconn'
        try hosts_has_the_node grep -w 'pi[1-3]' /etc/hosts; try hosts_has_itself grep -w $$(hostname) /etc/hosts
        try host_gateway_unasked grep host.docker.internal /etc/hosts
        for name in store the_store records linked; do reaches reaches_$$name $$name:5432; done
        reaches reaches_by_container_name sees-included-1:80; reaches reaches_common_network proxy:80
        for name in sees-user neighbour-proxy; do try knows_container_of_$${name%-*} nslookup -type=a $$name-1.; done
        reaches reaches_other_app $$NEIGHBOUR:6379; try knows_other_app nslookup -type=a cache.
        say name_of_the_house $$(for turn in 1 2 3 4 5 6; do nslookup -type=a nas.lan. | grep -c 192.0.2.1$$; nslookup elsewhere.lan. >/dev/null; sleep 1; done)
        say end_of_plain; exec idle
  first-server:
    <<: *base
    networks: {front: {ipv4_address: 172.31.7.11}}
    command: [sh, -c, names 192.0.2.1; exec idle]
  second-server:
    <<: *base
    networks: {front: {ipv4_address: 172.31.7.12}}
    command: [sh, -c, names 192.0.2.2; exec idle]
  store:
    <<: *base
    container_name: the_store
    networks: {back: {aliases: [records]}}
    command:
      - sh
      - -c
      - |
        serve 5432; ip -4 -o address show eth0 | awk '{print $$4}' | cut -d/ -f1 >/log/store
        try internal_has_a_way_out ping -c 1 -W 1 $$(ip -4 route | awk '/^default/ {print $$3}')
        say end_of_inner; exec idle
    volumes: ["log:/log"]
  alone:
    <<: *base
    network_mode: none
    dns: [192.0.2.1]
    command: [sh, -c, 'say links_without_network $$(ls /sys/class/net | grep -c eth); say end_of_alone; exec idle']
  keys:
    extends: {file: base/common.yml, service: common}
    <<: *base
    hostname: photos
    extra_hosts: ["host.docker.internal:host-gateway", "printer:192.0.2.7"]
    sysctls: {net.core.somaxconn: 777, net.ipv4.ip_unprivileged_port_start: 500}
    ulimits: {nofile: {soft: 2000, hard: 3000}}
    shm_size: 128m
    working_dir: /data
    cap_drop: [NET_RAW, CHOWN]
    cap_add: [NET_ADMIN]
    security_opt: ["no-new-privileges:true"]
    dns_search: [home.arpa]
    init: true
    tty: true
    stdin_open: true
    pid: host
    volumes: ["/var/run/docker.sock:/run/docker.sock", "./lone.conf:/lone.conf"]
    env_file: [variables.env]
    environment: {ODD: "50% of $$5 \"quoted\" it's", BOTH: environment, FALLBACK: "${UNSET:-fallback}", EMPTY: ""}
    secrets: [word]
    configs: [{source: motto, target: /etc/motto}]
    entrypoint: [sh, -c]
    command:
      - |
        say hostname $$(hostname); say working_dir $$PWD; say open_files $$(ulimit -Sn) $$(ulimit -Hn)
        say extra_host $$(awk '/printer/ {print $$1}' /etc/hosts); try host_gateway grep host.docker.internal /etc/hosts
        say own_sysctls $$(cat /proc/sys/net/core/somaxconn /proc/sys/net/ipv4/ip_unprivileged_port_start)
        say shm_size $$(df -m /dev/shm | awk 'END {print $$2}')
        say own_capabilities $$(awk '/CapEff/ {print $$2}' /proc/self/status)
        say no_new_privileges $$(awk '/NoNewPrivs/ {print $$2}' /proc/self/status)
        say search $$(awk '/^search/ {print $$2}' /etc/resolv.conf)
        try init test $$$$ != 1; try tty test -t 0; say term $$TERM
        try sees_the_processes_of_the_machine sh -c 'cat /proc/[0-9]*/comm | grep "docker[d]\|system[d]"'
        timeout 1 cat >/dev/null; try stdin_stays_open test $$? != 0
        say odd_variable "$$ODD"; say variable_sources $$BOTH $$OF_FILE $$OF_BASE $$OF_OVERRIDE $$FALLBACK $${EMPTY-unset}.
        try has_docker_socket test -S /run/docker.sock; try writes_lone_file touch /lone.conf
        say secret $$(cat /run/secrets/word); say config $$(cat /etc/motto)
        say end_of_keys; exec idle
  user:
    <<: *base
    image: ${REGISTRY}/user:1
    depends_on: [store]
    group_add: ["44"]
    networks: [front]
    read_only: true
    environment: {REPLACED: file}
    tmpfs: [/scratch, "/mine:uid=1000,gid=1000,mode=0700", "/programs:exec,size=4m", "/theirs:uid=33,gid=33"]
    volumes: ["named:/data", "log:/log:ro"]
    command:
      - sh
      - -c
      - |
        sleep 3
        say groups $$(id -G); say image_variables $$FROM_IMAGE $$REPLACED
        try low_port serve 80; try writes_root touch /x; try writes_tmp touch /tmp/x; try writes_read_only touch /log/x
        say tmpfs_files $$(ls /scratch); say tmpfs_owner $$(stat -c %u:%g/%a /mine)
        try tmpfs_forbids_programs grep ' /scratch .*noexec' /proc/mounts
        try tmpfs_with_exec sh -c 'cp /bin/say /programs && /programs/say'
        say tmpfs_of_another_user $$(stat -c %u:%g /theirs)
        say tmpfs_size $$(df -m /programs | awk 'END {print $$2}')
        say named_volume $$(stat -c %u:%g /data) $$(ls /data)
        try knows_other_network nslookup -type=a store.; reaches reaches_other_network $$(cat /log/store):5432
        say end_of_user; exec idle
  mounts:
    <<: *base
    environment: {COLOUR: "${COLOUR}"}
    volumes:
      - ./conf:/conf
      - ./initdb:/initdb:ro
      - ./state.json:/state.json
      - ./conf/app.ini:/etc/app.ini:ro
      - ./written:/written
      - ./new:/data
    command:
      - sh
      - -c
      - |
        if [ $$COLOUR = blue ]; then
          say folder_of_settings $$(ls /conf) $$(cat /conf/app.ini); say file_of_settings $$(cat /etc/app.ini)
          say binary_file $$(md5sum </initdb/picture); say script $$(/initdb/run.sh); say link $$(readlink /initdb/link)
          try writes_settings touch /initdb/x; say first_state $$(cat /state.json) $$(cat /written/rows)
          try writes_file sh -c 'echo 2 >/state.json'; echo 2 >/written/rows
          say new_folder $$(stat -c %u:%g /data) $$(ls /data)
          try has_2_gib_free test $$(df -m /written | awk 'END {print $$(NF-2)}') -gt 2048
          say end_of_mounts
        else
          say edited_folder $$(ls /conf) $$(cat /conf/app.ini); say edited_file $$(cat /etc/app.ini)
          say later_state $$(cat /state.json) $$(cat /written/rows); say end_of_edit
        fi
        exec idle
  together:  # keys that Podman refuses side by side
    <<: *base
    ipc: host
    shm_size: 3m
    uts: host
    cap_add: [CHOWN]
    cap_drop: [CHOWN]
    ports: ["8093:8093"]
    secrets: [binary]
    command:
      - sh
      - -c
      - |
        try shm_size_counts_with_ipc_of_host test $$(df -m /dev/shm | awk 'END {print $$2}') = 3
        try has_the_name_of_the_machine sh -c 'hostname | grep "^pi[1-3]"'
        try added_and_dropped_capability busybox chown 5 /scratch
        say binary_secret $$(md5sum </run/secrets/binary)
        serve 8093; reaches reaches_own_published_port $$(ip -4 route | awk '/^default/ {print $$3}'):8093
        say end_of_together; exec idle
  absent:
    <<: *base
    profiles: [tools]
    command: [sh, -c, say starts_without_its_profile yes; exec idle]
networks:
  front: {ipam: {config: [{subnet: 172.31.7.0/24}]}}
  back: {internal: true}
  common: {external: true}
volumes:
  named:
  log:
secrets:
  word: {file: word.txt}
  binary: {file: key.der}
configs:
  motto: {file: motto.txt}
