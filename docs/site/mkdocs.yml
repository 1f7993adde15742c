# Read by build.py, which adds the navigation, the pages outside docs/ and the library for diagrams.
# There is no repo_url: with it, the theme asks the repository's host for its stars.
site_name: rostra
docs_dir: ..
exclude_docs: |
  /site/*
  !/site/style.css
  /package.md
  *.py
  __pycache__/
use_directory_urls: false # pages keep their depth, so the paths in <picture> stay right
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false # it would come from another host
  features: [content.code.copy, navigation.footer, search.highlight]
  palette:
    - { media: "(prefers-color-scheme)", primary: black } # follows the system, also after the first visit
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: black }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: black }
extra_css: [site/style.css]

plugins:
  - search:
      separator: '[\s\-,:;!?=\[\]()"`/]+|\.(?!\d)' # finds the parts of routes and of nested keys
      pipeline: [stopWordFilter, stemmer] # search.js applies both to queries
      fields: { title: { boost: 3.0 } } # by default, one word in a heading outweighs any text

markdown_extensions:
  - sane_lists
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } } # the anchors of GitHub
  - pymdownx.tasklist
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - { name: mermaid, class: mermaid, format: !!python/name:pymdownx.superfences.fence_code_format "" }
