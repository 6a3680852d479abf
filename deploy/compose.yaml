# Three servers and a worker. Create the two secrets first: see docs/operations/kubernetes.md.
name: grampus

x-server: &server
  image: grampus
  restart: unless-stopped
  stop_grace_period: 40s
  command:
    - server
    - start
    - --listen=0.0.0.0:8470
    - --peers=server-0,server-1,server-2
    - --secret-file=/run/secrets/cluster
    - --worker-secrets=/run/secrets/workers
  # The image has no curl.
  healthcheck:
    test:
      - CMD
      - python3
      - -c
      - |
        import http.client, ssl, sys
        server = http.client.HTTPSConnection("127.0.0.1:8470", context=ssl._create_unverified_context())
        server.request("GET", "/readyz?for=keys")
        sys.exit(server.getresponse().status != 200)
    interval: 10s
    start_period: 10m
  secrets:
    - cluster
    - {source: worker, target: /run/secrets/workers/default}

services:
  server-0:
    <<: *server
    hostname: server-0
    environment: {GRAMPUS_ADVERTISE: server-0}
    volumes: ["server-0:/data"]
    ports: ["127.0.0.1:8470:8470", "127.0.0.1:8472:8472", "127.0.0.1:8478:8478", "127.0.0.1:8479:8479"]
  server-1:
    <<: *server
    hostname: server-1
    environment: {GRAMPUS_ADVERTISE: server-1}
    volumes: ["server-1:/data"]
  server-2:
    <<: *server
    hostname: server-2
    environment: {GRAMPUS_ADVERTISE: server-2}
    volumes: ["server-2:/data"]
  worker:
    image: grampus
    restart: unless-stopped
    stop_grace_period: 100s
    depends_on: [server-0, server-1, server-2]
    command:
      - worker
      - start
      - --ephemeral
      - --join=server-0:8470,server-1:8470,server-2:8470
      - --secret-file=/run/secrets/worker
      - --drain=1m
    secrets: [worker]

secrets:
  cluster: {file: secrets/cluster}
  worker: {file: secrets/worker}

volumes:
  server-0:
  server-1:
  server-2:
