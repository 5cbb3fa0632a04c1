"""The owner's files on the Docker Pi."""

OLD_ADDRESS = "10.77.0.11"
NAS = ("10.77.0.4", 5000)
"""The controller plays the NAS."""
LOGIN = "owner:word"
PASSWORD_HASH = "$2y$05$abcdefghijklmnopqrstuuQDoL5Sa/TtfS/XN4AY/jgq.HBbO1BTu"
SERVE = "trap exit TERM; httpd -f -h /www & wait"

TRAEFIK = """
services:
  traefik:
    image: traefik:3
    container_name: traefik
    restart: unless-stopped
    command:
      - --global.checkNewVersion=false
      - --entrypoints.web.address=:80
      - --entrypoints.websecure.address=:443
      - --providers.docker.exposedByDefault=false
      - --providers.docker.network=proxy
      - --providers.file.filename=/etc/routes.yml
    ports: ["80:80", "443:443"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro", "./routes.yml:/etc/routes.yml:ro"]
    networks: [proxy]
networks: {proxy: {external: true}}
"""
ROUTES = f"""
http:
  routers:
    nas:
      rule: Host(`nas.home`)
      service: nas
  services:
    nas:
      loadBalancer:
        servers:
          - url: http://{NAS[0]}:{NAS[1]}
"""
NOTES = f"""
services:
  web:
    image: pages:home
    container_name: notes
    restart: unless-stopped
    command: [sh, -c, "{SERVE}"]
    environment:
      MQTT_HOST: ${{MQTT_HOST}}
      SIGNUPS_ALLOWED: ${{SIGNUPS_ALLOWED:-true}}
    volumes: ["./www:/www:ro", "./uploads:/uploads"]
    depends_on: [valkey, mongo]
    networks: [default, proxy]
    labels:
      - traefik.enable=true
      - traefik.http.routers.notes.rule=Host(`notes.home`)
  valkey:
    image: valkey:home
    restart: unless-stopped
    command: valkey-server --appendonly yes --protected-mode no
    volumes: ["valkey:/data"]
  mongo:
    image: mongo:home
    restart: unless-stopped
    volumes: ["./mongo:/data/db"]
volumes:
  valkey:
networks: {{proxy: {{external: true}}}}
"""
PAGES = {
    "write": """
        touch "/uploads/$QUERY_STRING" && valkey-cli -h valkey sadd words "$QUERY_STRING" &&
        timeout 4 mosquitto_pub -h "$MQTT_HOST" -q 1 -r -t "words/$QUERY_STRING" -m "$QUERY_STRING" && echo written
    """,
    "uploads": "ls /uploads",
    "valkey": "valkey-cli -h valkey smembers words",
    "retained": """timeout 4 mosquitto_sub -h "$MQTT_HOST" -t 'words/#' -W 1""",
    "sensor": 'timeout 6 mosquitto_sub -h "$MQTT_HOST" -t sensor -C 1',
    "mongo": '{ head -c "$CONTENT_LENGTH"; sleep 2; } | timeout 6 busybox nc mongo 27017',
    "signups": 'echo "$SIGNUPS_ALLOWED"',
    "metrics": "echo notes_total 1",
}
MONITORING = f"""
services:
  prometheus:
    image: prometheus:home
    restart: unless-stopped
    command: [--config.file=/etc/prometheus.yml, --storage.tsdb.path=/prometheus]
    volumes: ["./prometheus.yml:/etc/prometheus.yml:ro", "history:/prometheus"]
    networks: [proxy]
    labels:
      - traefik.enable=true
      - traefik.http.routers.prom.rule=Host(`prom.home`)
      - traefik.http.routers.prom.middlewares=login
      - traefik.http.middlewares.login.basicauth.users=owner:{PASSWORD_HASH.replace("$", "$$")}
volumes:
  history:
networks: {{proxy: {{external: true}}}}
"""
TARGETS = """
scrape_configs:
  - job_name: notes
    scrape_interval: 3s
    metrics_path: /cgi-bin/metrics
    static_configs:
      - targets: ["notes:80"]
"""
MQTT = """
services:
  mosquitto:
    image: mosquitto:home
    container_name: mosquitto
    restart: always
    ports: ["1883:1883"]
    volumes: ["./config:/mosquitto/config", "./data:/mosquitto/data"]
    networks: [proxy]
networks: {proxy: {external: true}}
"""
BROKER = """
user root
listener 1883
allow_anonymous true
connection_messages false
persistence true
persistence_location /mosquitto/data/
autosave_interval 5
"""
FILES = {
    "traefik/compose.yml": TRAEFIK,
    "traefik/routes.yml": ROUTES,
    "notes/compose.yml": NOTES,
    "notes/.env": f"MQTT_HOST={OLD_ADDRESS}\n",
    "global.env": "SIGNUPS_ALLOWED=false\n",
    "notes/www/index.html": "notes",
    **{
        f"notes/www/cgi-bin/{name}": f"#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\n{script}\n"
        for name, script in PAGES.items()
    },
    "monitoring/compose.yml": MONITORING,
    "monitoring/prometheus.yml": TARGETS,
    "mqtt/compose.yml": MQTT,
    "mqtt/config/mosquitto.conf": BROKER,
}
"""By their paths in the owner's home folder."""
SENSOR = (
    "mkdir -p /www; echo sensor >/www/index.html; "
    f"while sleep 2; do timeout 3 mosquitto_pub -h mosquitto -t sensor -m warm; done & {SERVE}"
)
COMMANDS = (
    "chmod +x notes/www/cgi-bin/* && chown -R pi: .",
    "docker network create proxy",
    "cd traefik && docker compose up --detach",
    "cd mqtt && docker compose up --detach",
    "cd notes && docker compose --env-file .env --env-file ../global.env up --detach",
    "cd monitoring && docker compose up --detach",
    "docker run --detach --name sensor --restart unless-stopped --network proxy --label traefik.enable=true "
    f"--label 'traefik.http.routers.sensor.rule=Host(`sensor.home`)' pages:home sh -c '{SENSOR}'",
)
"""What the owner has typed there."""
