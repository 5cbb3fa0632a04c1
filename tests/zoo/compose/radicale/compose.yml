name: radicale
services:
  radicale:
    image: REGISTRY/kozea/radicale:stable
    environment: [TZ=UTC]
    ports: ["5232:5232"]
    volumes: ["./config:/etc/radicale:ro", "data:/var/lib/radicale"]
volumes:
  data:
    name: radicale-data
