services:
  synapse:
    image: REGISTRY/matrixdotorg/synapse:latest
    restart: unless-stopped
    environment: [SYNAPSE_CONFIG_PATH=/data/homeserver.yaml, TZ=UTC]
    volumes: ["./files:/data"]
    ports: ["8008:8008/tcp"]
