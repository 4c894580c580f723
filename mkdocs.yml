# The documentation.  `make docs` builds it into build/docs, with every warning an error.
site_name: Triplewire
site_description: "A SPARQL event broker"
docs_dir: docs
site_dir: build/docs
use_directory_urls: false           # the built pages can be read from a folder, without a server
strict: true

theme:
  name: material
  font: false                       # nothing is fetched from elsewhere: the reader's own fonts
  features:
    - content.code.copy
    - navigation.footer
    - toc.follow
  palette:
    - media: "(prefers-color-scheme)"
      toggle:
        icon: material/brightness-auto
        name: Light
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: indigo
      accent: indigo
      toggle:
        icon: material/brightness-7
        name: Dark
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: indigo
      accent: indigo
      toggle:
        icon: material/brightness-4
        name: System setting

extra_css:
  - assets/docs.css

extra:
  generator: false
  polyfills:
    - assets/iframe-worker/shim.js  # for the search in pages from a folder; else it would be fetched from elsewhere

exclude_docs: |
  hooks/
  examples/

hooks:
  - docs/hooks/documents.py         # shows SECURITY.md and CHANGELOG.md as pages, and adapts links that leave docs/

plugins:
  - search
  - offline                         # the search works from a folder, too

markdown_extensions:
  - admonition
  - attr_list
  - md_in_html
  - tables
  - toc:
      permalink: true
  - pymdownx.highlight
  - pymdownx.superfences

validation:
  nav:
    omitted_files: warn
    not_found: warn
    absolute_links: warn
  links:
    not_found: warn
    anchors: warn
    absolute_links: warn
    unrecognized_links: warn

nav:
  - index.md
  - install.md
  - Live SPARQL:
      - live/start.md
      - live/subscribe.md
      - live/profile.md
      - live/web-page.md
      - live/schema.md
      - live/logins.md
      - live/test.md
  - Sensors and alarms:
      - quickstart.md
      - use/inputs.md
      - use/import.md
      - use/alarms.md
      - use/history.md
      - use/dashboards.md
      - use/rooms.md
      - building.md
  - Reason about a graph:
      - use/inference.md
      - use/networks.md
      - use/roll-ups.md
      - use/owl.md
      - use/brick.md
      - use/validation.md
  - Bring data in:
      - use/device-messages.md
      - use/live-board.md
      - use/spark.md
      - use/sepa.md
  - Pass changes on:
      - use/outputs.md
      - use/on-call.md
      - use/streams.md
  - Look at the data:
      - use/web-interface.md
      - use/summaries.md
  - Programming:
      - use/python.md
      - use/javascript.md
      - use/react.md
      - use/named-updates.md
      - use/fastapi.md
      - use/agents.md
      - use/other-tools.md
  - Operation:
      - run/deploy.md
      - run/security.md
      - run/proxies.md
      - run/changes.md
      - run/upgrade.md
      - run/backup.md
      - run/monitoring.md
      - run/replication.md
      - run/stores.md
      - run/relays.md
  - Reference:
      - reference/settings.md
      - reference/command-line.md
      - reference/python.md
      - reference/limits.md
      - reference/stability.md
      - reference/performance.md
      - reference/comparisons.md
      - reference/sparql.md
      - reference/subscriptions.md
      - use/query-cost.md
      - reference/rdf-files.md
      - reference/mapping.md
      - reference/values.md
      - reference/connectors.md
      - reference/triggers.md
      - reference/history.md
      - reference/retention.md
      - reference/shacl.md
      - reference/dashboard-file.md
      - reference/http.md
      - reference/websocket.md
      - reference/jsap.md
      - reference/streams.md
      - reference/relays.md
      - reference/replication.md
      - reference/access.md
      - reference/health.md
      - Security guarantees: reference/security.md
  - changelog.md
