# The example `shop` with Compose. Name your image below; it needs `curl` for the health check. Then run:
#
#   echo "QUORATE_SECRET=$(openssl rand -hex 32)" > .env
#   docker compose up -d
#
# Each replica is a service with a named volume. The replicas of one scaled service could only have anonymous volumes,
# and would all start empty after `docker compose down`.
#
# Orders accumulate, so build the shop with RocksDB, which holds as much as its disk. The checkpoint engine is for
# settings, locks and short queues: in 256 MiB it holds about 120,000 values of 1 kB. See docs/guide/src/sizing.md#engines.
x-replica: &replica
  image: registry.example/shop:1
  restart: unless-stopped
  # Quorate takes half of it.
  mem_limit: 256m
  stop_grace_period: 60s
  environment:
    QUORATE_REPLICAS_DNS: shop-peers:2380
    QUORATE_DATA: /data/shop
    QUORATE_ENGINE: rocksdb
    SHOP_HTTP: 0.0.0.0:8080
    QUORATE_SECRET: ${QUORATE_SECRET:?the secret of the replicas}
  networks:
    default:
      aliases: [shop-peers]
  healthcheck:
    test: [CMD, curl, --fail-with-body, --silent, "http://127.0.0.1:8080/ready"]
    interval: 5s

services:
  shop-0:
    <<: *replica
    hostname: shop-0
    volumes: ["shop-0:/data"]
    ports: ["127.0.0.1:8080:8080"]
  shop-1:
    <<: *replica
    hostname: shop-1
    volumes: ["shop-1:/data"]
    ports: ["127.0.0.1:8081:8080"]
  shop-2:
    <<: *replica
    hostname: shop-2
    volumes: ["shop-2:/data"]
    ports: ["127.0.0.1:8082:8080"]

volumes:
  shop-0:
  shop-1:
  shop-2:
