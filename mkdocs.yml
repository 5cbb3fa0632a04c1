# The manual as a site: make docs
site_name: picluster
site_description: Keep your self-hosted apps running when a Raspberry Pi dies.
site_dir: build/site
use_directory_urls: false  # so that the pages also open from a folder
theme:
  name: readthedocs
  highlightjs: false  # it would be loaded from another site
  navigation_depth: 2
hooks: [tests/support/manual_site.py]  # adds the files outside docs/, and the navigation
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
not_in_nav: |
  /provisioning.md
  /project/
  /repository/
