networks:
  gitea:
    external: false
services:
  server:
    image: REGISTRY/gitea/gitea:1.25.4
    container_name: gitea
    restart: always
    environment:
      - USER_UID=1000
      - USER_GID=1000
    networks: [gitea]
    volumes:
      - ./gitea:/data
      - /etc/timezone:/etc/timezone:ro
      - /etc/localtime:/etc/localtime:ro
    ports: ["3000:3000", "222:22"]
    depends_on: [db]
  db:
    image: REGISTRY/postgres:17
    restart: always
    environment:
      - POSTGRES_USER=gitea
      - POSTGRES_PASSWORD=open-sesame
      - POSTGRES_DB=gitea
    networks: [gitea]
    volumes: ["./postgres:/var/lib/postgresql/data"]
