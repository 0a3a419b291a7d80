---
# The manual as a site: `make docs`. hooks.py takes the navigation from docs/index.md.
site_name: sordini
docs_dir: ..
exclude_docs: /site/
site_dir: ../../target/site
use_directory_urls: false
hooks: [hooks.py]
extra_css: [tables.css]

strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  # The site loads nothing from other hosts.
  font: false
  features: [content.code.copy, navigation.footer, search.highlight, toc.integrate]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - sane_lists
  - toc:
      permalink: true

plugins:
  - search:
      # Not at dots: a search for a setting would then find every page with one of its words.
      separator: '[\s\-,=()]+'
