services:
  mediawiki:
    image: REGISTRY/mediawiki:latest
    restart: always
    ports: ["8080:80"]
    links: [database]
    environment: [TZ=UTC]
    volumes:
      - images:/var/www/html/images
      # - ./LocalSettings.php:/var/www/html/LocalSettings.php
  database:
    image: REGISTRY/mariadb:11
    restart: always
    environment:
      MYSQL_DATABASE: my_wiki
      MYSQL_USER: wikiuser
      MYSQL_PASSWORD: open-sesame
    volumes: ["db:/var/lib/mysql"]
volumes:
  images:
  db:
