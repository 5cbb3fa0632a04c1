# An app of one container.
services:
  app:
    image: ${REGISTRY}/plain:1
    restart: unless-stopped
    privileged: true
    devices: ["/dev/zero:/dev/stick"]
    command:
      - sh
      - -c
      - |
        serve 80; name=app; reaches reaches_itself $$name:80; reaches reaches_itself_by_container_name lone-$$name-1:80
        try privileged_has_renamed_device test -c /dev/stick
        say end_of_lone; exec idle
