# Another app on the same machine.
services:
  cache:  # as a Redis without a password
    image: ${REGISTRY}/plain:1
    restart: unless-stopped
    command:
      - sh
      - -c
      - serve 6379; say private_address $$(ip -4 -o address show eth0 | awk '{print $$4}' | cut -d/ -f1); exec idle
  proxy:
    image: ${REGISTRY}/plain:1
    restart: unless-stopped
    networks: [common]
    command: [sh, -c, serve 80; exec idle]
networks:
  common: {name: common}
