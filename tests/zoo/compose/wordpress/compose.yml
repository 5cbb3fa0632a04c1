services:
  db:
    image: REGISTRY/mariadb:11
    command: --default-authentication-plugin=mysql_native_password
    restart: always
    volumes: ["db_data:/var/lib/mysql"]
    environment:
      - MYSQL_DATABASE=wordpress
      - MYSQL_USER=wordpress
      - MYSQL_PASSWORD=open-sesame
    expose: [3306]
  wordpress:
    image: REGISTRY/wordpress:latest
    restart: always
    ports: ["80:80"]
    environment:
      - WORDPRESS_DB_HOST=db
      - WORDPRESS_DB_USER=wordpress
      - WORDPRESS_DB_PASSWORD=open-sesame
      - WORDPRESS_DB_NAME=wordpress
      - TZ=UTC
volumes:
  db_data:
