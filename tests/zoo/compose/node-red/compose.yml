services:
  node-red:
    image: REGISTRY/nodered/node-red:latest
    environment: [TZ=UTC]
    ports: ["1880:1880"]
    networks: [node-red-net]
    volumes: ["node-red-data:/data"]
volumes:
  node-red-data:
networks:
  node-red-net:
