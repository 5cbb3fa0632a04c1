services:
  syncthing:
    image: REGISTRY/syncthing/syncthing:latest
    container_name: syncthing
    hostname: my-syncthing
    restart: unless-stopped
    environment: [PUID=1000, PGID=1000, STGUIAPIKEY=open-sesame, TZ=UTC]
    volumes: ["./st-sync:/var/syncthing"]
    ports: ["8384:8384", "22000:22000/tcp", "22000:22000/udp", "21027:21027/udp"]
