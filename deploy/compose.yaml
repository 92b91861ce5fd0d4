# Three replicas on one machine, to try a cluster. `docker compose run --rm cipherlog …` runs commands against them.
x-node: &node
  image: cipherlog
  restart: on-failure

services:
  node1: { <<: *node, volumes: ['./.cipherlog/hosts/1:/data'] }
  node2: { <<: *node, volumes: ['./.cipherlog/hosts/2:/data'] }
  node3: { <<: *node, volumes: ['./.cipherlog/hosts/3:/data'] }
  cipherlog:
    image: cipherlog
    entrypoint: [cipherlog]
    profiles: [command]
    working_dir: /work
    volumes: ['.:/work']
    environment: [CIPHERLOG_PASSPHRASE]
