# The same shop, with a database on three machines. README.md says how to run it.
name: shop

include: [../postgres/compose.yaml]

# Another server keeps a copy of the uploads.
x-orch:
  data: { copies: 1, every: 15m }

services:
  web: { extends: { file: compose.yaml, service: web } }
  uploads: { extends: { file: compose.yaml, service: uploads } }
  worker: { extends: { file: compose.yaml, service: worker } }
  nightly: { extends: { file: compose.yaml, service: nightly } }
  migrate:
    extends: { file: compose.yaml, service: migrate }
    # The primary may change during a migration, for example if this run updates the database too.
    restart: on-failure:3

volumes:
  uploads:
